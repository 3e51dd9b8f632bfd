// Writes the hook's records for the daemon (HookRecords). They never affect the hook's decision.
#pragma once

#include <unistd.h>

#include <string>
#include <string_view>

#include "clusterd/os/file.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/files/qemu_users.h"
#include "resource-agents/libvirt/hook/decision.h"

namespace clusterd::hook {

// Where libvirt keeps the files of qemu:///system.
struct LibvirtDirectories {
  std::string status = libvirt::kStatusDirectory;
  std::string logs = "/var/log/libvirt/qemu";
  std::string managed_saves = "/var/lib/libvirt/qemu/save";
};

// Returns whether the log of a domain shows that its last run has not ended by a save. libvirt
// cannot restore the file of a save during which QEMU was destroyed or has crashed.
[[nodiscard]] inline bool ends_without_save(std::string_view log) {
  constexpr std::string_view kEnd = ": shutting down, reason=";
  const std::size_t end = log.rfind(kEnd);
  if (end == log.npos || log.find(": starting up ", end) != log.npos) return false;
  return !log.substr(end + kEnd.size()).starts_with("saved\n");
}

// Records the departure of the domain `name`, which has just stopped, if it can continue elsewhere.
[[nodiscard]] inline Status record_departure(const std::string& name, VmId vm,
                                             const libvirt::DepartureRecords& departures,
                                             const LibvirtDirectories& directories) {
  using libvirt::DepartureKind;
  const auto external = libvirt::migrates_externally(name, directories.status);
  if (!external) return external.error();
  if (external.value()) return departures.add(vm, DepartureKind::migration);
  const auto saving = libvirt::is_being_saved(name, directories.status);
  if (!saving) return saving.error();
  if (!saving.value()) return ok_status();
  // Without a readable log, the save counts as complete.
  const auto log = read_file(directories.logs + "/" + name + ".log");
  if (log && log.value() && ends_without_save(*log.value())) return ok_status();
  const std::string image = directories.managed_saves + "/" + name + ".save";
  const bool managed = ::access(image.c_str(), F_OK) == 0;
  return departures.add(vm, managed ? DepartureKind::managed_save : DepartureKind::save);
}

// Updates the records for an allowed `call`. libvirt keeps the domain locked while it runs the
// `stopped` hook, so a departure is on disk before any client can find the domain absent. Fails on
// an I/O error.
[[nodiscard]] inline Status update_records(const Call& call, const GuardFiles& files,
                                           const libvirt::HookRecords& records,
                                           const libvirt::DepartureRecords& departures,
                                           const LibvirtDirectories& directories) {
  const bool begins = call.operation == "prepare";
  const bool stopped = call.operation == "stopped";
  if (!begins && !stopped && call.operation != "started" && call.operation != "reconnect") {
    return ok_status();
  }
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid) return ok_status();
  if (stopped) {
    if (files.protection(*uuid) == FilePresence::absent) return ok_status();
    return record_departure(std::string(call.guest), VmId{*uuid}, departures, directories);
  }
  Status removed = begins ? departures.remove(VmId{*uuid}) : ok_status();
  const auto user = libvirt::qemu_user_of(std::string(call.xml));
  Status added = user && *user != 0 ? records.add_qemu_user(*user) : ok_status();
  return removed ? added : removed;
}

}  // namespace clusterd::hook

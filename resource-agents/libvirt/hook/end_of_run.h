// What the hook records about the end of a protected VM's QEMU process: its devices (R31) and
// snapshots, whether libvirt is about to replace the process for `virsh snapshot-revert` (R23), and
// whether the guest has powered itself off.
#pragma once

#include <sys/types.h>

#include <pugixml.hpp>
#include <sstream>
#include <string>
#include <string_view>

#include "clusterd/os/file.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/files/snapshot_files.h"
#include "resource-agents/libvirt/hook/decision.h"

namespace clusterd::hook {

// Returns whether libvirt's status file shows that the guest has run. libvirt also calls `stopped`
// after a start that failed or that the hook rejected, with whatever XML the client gave.
[[nodiscard]] inline bool has_guest_run(const pugi::xml_node& status, const Uuid& uuid) {
  return Uuid::parse(status.child("domain").child_value("uuid")) == uuid &&
         std::string_view(status.attribute("state").value()) != "shutoff" &&
         std::string_view(status.attribute("reason").value()) != "starting up";
}

// Updates the snapshot metadata for an allowed `call`. A revert continues the run. Fails on an I/O
// error.
[[nodiscard]] inline Status record_snapshots(const Call& call, const GuardFiles& files,
                                             const libvirt::SnapshotFiles& snapshots,
                                             const std::string& status_directory) {
  if (call.operation != "prepare" && call.operation != "stopped") return ok_status();
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid || files.protection(*uuid) != FilePresence::present) return ok_status();
  const std::string name(call.guest);
  if (call.operation == "prepare") {
    const bool reverts = files.revert_permit(*uuid) == FilePresence::present;
    return reverts ? ok_status() : snapshots.begin_run(VmId{*uuid}, name);
  }
  pugi::xml_document document;
  document.load_file((status_directory + "/" + name + ".xml").c_str());
  if (!has_guest_run(document.child("domstatus"), *uuid)) return ok_status();
  return snapshots.end_run(VmId{*uuid}, name);
}

// Updates the files for an allowed `call`. Fails on an I/O error.
[[nodiscard]] inline Status record_end_of_run(const Call& call, const GuardFiles& files,
                                              const libvirt::SavedDomains& saved,
                                              const libvirt::RevertPermits& reverts,
                                              const std::string& status_directory) {
  using libvirt::SavedBy;
  const bool prepares = call.operation == "prepare";
  const bool started = call.operation == "started";
  if (!prepares && !started && call.operation != "stopped") return ok_status();
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid || files.protection(*uuid) == FilePresence::absent) return ok_status();
  const VmId vm{*uuid};
  if (started) return saved.remove(vm, SavedBy::hook);
  if (prepares) {
    const Status removed = saved.remove(vm, SavedBy::daemon);
    // A revert can still fail, and the log may lack the devices of the guest that it has stopped.
    if (!removed || files.revert_permit(*uuid) == FilePresence::present) return removed;
    return saved.remove(vm, SavedBy::hook);
  }
  pugi::xml_document document;
  document.load_file((status_directory + "/" + std::string(call.guest) + ".xml").c_str());
  const auto status = document.child("domstatus");
  const bool has_run = has_guest_run(status, *uuid);
  // libvirt 9.0 reverts in a start job, and later versions do so in a snapshot job.
  const std::string_view job = status.child("job").attribute("async").value();
  const Status permitted =
      has_run && (job == "start" || job == "snapshot") ? reverts.add(vm) : reverts.remove(vm);
  if (!has_run) return permitted;
  std::ostringstream xml;
  status.child("domain").print(xml);
  const Status written = saved.save(vm, SavedBy::hook, xml.str());
  return written ? permitted : written;
}

// Returns whether the log of a domain ends as it does after the guest has powered itself off.
// libvirt gives the reason "shutdown" also if another process has terminated QEMU. After a shutdown
// of the guest, it is `libvirtd` that does so. QEMU does not log that signal if it arrives while
// QEMU is still reporting the shutdown, which happens on a busy host.
[[nodiscard]] inline bool ends_with_guest_shutdown(std::string_view log, pid_t libvirtd) {
  if (!log.ends_with(": shutting down, reason=shutdown\n")) return false;
  const std::size_t signal = log.rfind(": terminating on signal ");
  const std::size_t start = log.rfind(": starting up ");
  if (start != log.npos && (signal == log.npos || signal < start)) return true;
  if (signal == log.npos) return false;  // the signal may be in a rotated log
  return log.substr(signal).starts_with(": terminating on signal 15 from pid " +
                                        std::to_string(libvirtd) + " ");
}

// Updates `shutdowns` for an allowed `call` of the process `libvirtd`. `log_directory` holds the
// logs of its domains. Without a log, nothing is recorded. Fails on an I/O error.
[[nodiscard]] inline Status record_guest_shutdown(const Call& call, const GuardFiles& files,
                                                  const libvirt::GuestShutdowns& shutdowns,
                                                  const std::string& log_directory,
                                                  pid_t libvirtd) {
  if (call.operation != "prepare" && call.operation != "stopped") return ok_status();
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid || files.protection(*uuid) == FilePresence::absent) return ok_status();
  if (call.operation == "prepare") return shutdowns.remove(VmId{*uuid});
  const auto log = read_file(log_directory + "/" + std::string(call.guest) + ".log");
  if (!log) return log.error();
  const bool powered_off = log.value() && ends_with_guest_shutdown(*log.value(), libvirtd);
  return powered_off ? shutdowns.add(VmId{*uuid}) : shutdowns.remove(VmId{*uuid});
}

}  // namespace clusterd::hook

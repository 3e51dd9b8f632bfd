// Writes the hook's records for the daemon (HookRecords). They never affect the hook's decision.
#pragma once

#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/files/qemu_users.h"
#include "resource-agents/libvirt/hook/decision.h"

namespace clusterd::hook {

// Updates `records` for an allowed `call`. libvirt keeps the domain locked while it runs the
// `stopped` hook, so the `departed` record is on disk before any client can find the domain absent.
// `status_directory` holds libvirt's status files. Fails on an I/O error.
[[nodiscard]] inline Status update_records(const Call& call, const GuardFiles& files,
                                           const libvirt::HookRecords& records,
                                           const std::string& status_directory) {
  const bool begins = call.operation == "prepare";
  const bool stopped = call.operation == "stopped";
  if (!begins && !stopped && call.operation != "started" && call.operation != "reconnect") {
    return ok_status();
  }
  const auto uuid = uuid_of_domain(call.xml);
  if (!uuid) return ok_status();
  if (stopped) {
    if (files.protection(*uuid) == FilePresence::absent) return ok_status();
    const auto external = libvirt::migrates_externally(std::string(call.guest), status_directory);
    if (!external) return external.error();
    return external.value() ? records.add_departure(VmId{*uuid}) : ok_status();
  }
  Status removed = begins ? records.remove_departure(VmId{*uuid}) : ok_status();
  const auto user = libvirt::qemu_user_of(std::string(call.xml));
  Status added = user && *user != 0 ? records.add_qemu_user(*user) : ok_status();
  return removed ? added : removed;
}

}  // namespace clusterd::hook

#include "clusterd/engine/admin/status/recovery_status.h"

#include <chrono>

#include "clusterd/model/api/recovery_report.h"

namespace clusterd {

// The states are those at the time of the last entry, as in the list of failovers.
std::map<VmId, RecoveryReport> report_recoveries(const ClusterState& state, Duration detection) {
  const auto is_shown = [&](const GuestRecovery& guest, ClusterTime since) {
    return guest.is_open() || state.time - guest.healthy.value_or(since) < std::chrono::hours(24);
  };
  std::map<VmId, RecoveryReport> reports;
  for (const auto& [number, record] : state.failovers) {
    for (const auto& [id, vm] : record.vms) {
      if (record.done && !is_shown(vm.guest, record.ring)) continue;
      RecoveryReport& report = reports[id] = {number, "", recovery_state(record, vm, state.time)};
      if (!vm.guest.healthy) continue;
      report.healthy_after =
          record.detection.value_or(detection) + (*vm.guest.healthy - record.ring);
    }
  }
  for (const auto& [name, plan] : state.sites.plans) {
    for (const auto& [id, member] : plan.vms) {
      const GuestRecovery& guest = member.guest;
      if (member.disks != DiskRole::live || guest.state == RecoveryState::unrecorded) continue;
      if (!is_shown(guest, member.moved_at)) continue;
      RecoveryReport& report = reports[id];
      if (report.failover && state.failovers.at(*report.failover).ring > member.moved_at) continue;
      report = {std::nullopt, name, guest.state_at(state.time)};
      if (guest.healthy) report.healthy_after = *guest.healthy - member.moved_at;
    }
  }
  return reports;
}

}  // namespace clusterd

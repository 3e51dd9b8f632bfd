// Places and describes holds (hold.h).
#include <algorithm>

#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/hold.h"

namespace clusterd {

std::optional<VmId> held_vm_by_name(const ClusterState& state, const std::string& name) {
  std::optional<VmId> found;
  for (const auto& [id, vm] : state.vms) {
    if (vm.hold && vm.name == name && (!found || vm.tombstone)) found = id;
  }
  return found;
}

bool was_lost_with(const ClusterState& state, VmId id, const VmState& vm, NodeId node) {
  if (vm.hold) return false;
  if (vm.next_cause == Cause::host_lost && vm.last_host && vm.last_host->node == node) return true;
  const auto failover = state.failovers.find(vm.failover);
  if (failover == state.failovers.end()) return false;
  const auto recovery = failover->second.vms.find(id);
  return recovery != failover->second.vms.end() && recovery->second.from.node == node;
}

bool is_migrating_out(const Report& report, bool before) {
  const bool undecided =
      report.state == DomainState::paused_incoming || report.state == DomainState::unknown;
  return report.external != ExternalMigration::none || (before && undecided);
}

bool is_migrating_out(const VmState& vm) {
  return std::ranges::any_of(vm.holders,
                             [](const auto& holder) { return holder.second.migrating_out; });
}

std::string hold_reason(const ClusterState& state, const VmState& vm) {
  const std::string source = node_name(state, vm.hold->source);
  const std::string what = vm.hold->cause == HoldCause::migrated ? "the VM left " + source + " by"
                                                                 : source + " failed during";
  if (vm.tombstone) {
    return what + " a migration that clusterd did not start, and the VM was deleted. Its disks " +
           "stay reserved. When no copy runs outside the cluster, run `clusterctl vm release " +
           vm.name + "`";
  }
  return what + " a migration that clusterd did not start, so the VM may be running on another " +
         "host. When no copy runs outside the cluster, run `clusterctl vm release " + vm.name +
         "`; to leave it there, run `clusterctl delete vm " + vm.name + "`";
}

std::optional<std::string> hold_forbids(const ClusterState& state, const VmState& vm,
                                        VmOrderKind order) {
  if (!vm.hold && order == VmOrderKind::release) {
    return vm.name + " is not held, so there is nothing to release";
  }
  const bool starts =
      order == VmOrderKind::start || order == VmOrderKind::restart || order == VmOrderKind::migrate;
  if (vm.hold && starts) return vm.name + " is held: " + hold_reason(state, vm);
  return std::nullopt;
}

namespace apply_detail {

void place_hold(ClusterState& state, VmId id, VmState& vm, NodeId source, HoldCause cause) {
  vm.hold = Hold{cause, source, state.time};
  // These commands applied to the run that has left.
  vm.restart_ordered = false;
  vm.moving = Moving{};
  vm.failover = 0;  // after a release, was_lost_with must not accept the same record again
  record(state, EventKind::vm_held, source, id, vm.name + " is held: " + hold_reason(state, vm));
  demand_durable(state);
}

std::string release_deleted(ClusterState& state, const OrderVm& order, VmState& vm) {
  if (order.order != VmOrderKind::release || !vm.hold) return "no such VM";
  vm.hold.reset();
  vm.next_cause = Cause::desired;
  record(state, EventKind::order, std::nullopt, order.vm, "order: release " + vm.name);
  if (vm.holders.empty() && !vm.leftover) state.vms.erase(order.vm);
  demand_durable(state);
  return {};
}

bool hold_if_departed(ClusterState& state, VmId id, VmState& vm, const Host& host,
                      ExternalMigration external, StopCause cause) {
  const auto holder = vm.holders.find(host);
  if (holder == vm.holders.end()) return false;
  const Sighting& before = holder->second;
  const bool by_event = cause == StopCause::migrated && before.state != DomainState::absent;
  if (external != ExternalMigration::departed && !before.migrating_out && !by_event) return false;
  vm.last_host = host;
  place_hold(state, id, vm, host.node, HoldCause::migrated);
  return true;
}

}  // namespace apply_detail
}  // namespace clusterd

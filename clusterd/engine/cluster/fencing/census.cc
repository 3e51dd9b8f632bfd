#include "clusterd/engine/cluster/fencing/census.h"

#include <algorithm>

#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

// Returns whether the VM can make no progress without the daemon of `host`, and would start again
// after the death of that boot. If it has another holder, the guest may well be running there.
bool depends_on_daemon(const VmState& vm, const NodeBoot& host) {
  if (!vm.holders.contains(host) || !should_run(vm) || vm.hold || is_migrating_out(vm)) {
    return false;
  }
  return vm.holders.size() == 1 || (vm.operation && vm.operation->executor == host);
}

// Returns whether the VM's guest has arrived on `host`, whose daemon was to resume or destroy it.
bool is_left_by_migration(const VmState& vm, const NodeBoot& host) {
  return vm.operation && vm.operation->executor == host &&
         (vm.operation->kind == VmOpKind::migrate_finish ||
          vm.operation->kind == VmOpKind::migrate_cleanup);
}

bool may_have_working_guest(const ClusterState& state, const NodeBoot& host, const Census& found) {
  const auto left_paused = std::ranges::count_if(found.paused, [&](const VmId& id) {
    const auto vm = state.vms.find(id);
    return vm != state.vms.end() && is_left_by_migration(vm->second, host);
  });
  return found.guests > static_cast<std::uint64_t>(left_paused);
}

bool stays_off(const ClusterState& state, const VmState& vm) {
  const auto policy = resolved(state, vm);
  return !policy || policy->on_guest_shutdown != OnGuestShutdown::restart;
}

// Returns whether a VM or a site failover waits for the daemon, provided that no guest works there.
bool is_awaited(const ClusterState& state, const NodeBoot& host, const Census& found) {
  const auto vm_waits = [&](const auto& vm) {
    return depends_on_daemon(vm.second, host) &&
           !(found.powered_off.contains(vm.first) && stays_off(state, vm.second));
  };
  const auto failover_waits = [&](const auto& plan) {
    return plan.second.receiving_node == host && waits_for_activation(plan.second);
  };
  return std::ranges::any_of(state.vms.on(host.node), vm_waits) ||
         std::ranges::any_of(state.sites.plans, failover_waits);
}

// A guest on the other node of a mirror may be reading and writing this node's copy.
std::optional<Notice> only_copy_notice(const ClusterState& state, NodeId id) {
  for (const auto& [name, mirror] : state.mirrors) {
    const auto own = mirror.copies.find(id);
    if (!mirror.vm || own == mirror.copies.end() || own->second.state != CopyState::current) {
      continue;
    }
    for (const auto& [node, copy] : mirror.copies) {
      const bool is_sound = copy.state == CopyState::current && !copy.hangs && copy.observed &&
                            copy.observed->facts.disk == MirrorDisk::up_to_date;
      if (node != id && !is_sound) return notice::daemon_down_has_only_copy(name);
    }
  }
  return std::nullopt;
}

// The new version may fail on every node that gets it.
bool has_mixed_versions(const ClusterState& state, const NodeState& absent) {
  return std::ranges::any_of(state.view.voters, [&](const auto& voter) {
    return state.nodes.at(voter.first).facts.version != absent.facts.version;
  });
}

std::optional<Notice> census_blocker(const ClusterState& state, NodeId id, const Census& found) {
  if (found.stopped) return notice::daemon_down_service_stopped();
  if (found.upgrading || has_mixed_versions(state, state.nodes.at(id))) {
    return notice::daemon_down_during_upgrade();
  }
  return only_copy_notice(state, id);
}

}  // namespace

bool needs_census(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  return state.feature_level >= kCensusLevel &&
         state.config.cluster.on_daemon_death == OnDaemonDeath::automatic &&
         node.daemon_down_since && !node.loss && !is_attended(node) && !is_satellite(state, id) &&
         is_awaited(state, {id, node.boot}, Census{});
}

const CensusRecord* current_census(const NodeState& node) {
  const bool is_current =
      node.census && node.daemon_down_since && node.census->asked >= *node.daemon_down_since;
  return is_current ? &*node.census : nullptr;
}

bool is_absent_receiver(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  return node.daemon_down_since && std::ranges::any_of(state.sites.plans, [&](const auto& plan) {
           return plan.second.receiving_node == NodeBoot{id, node.boot};
         });
}

bool have_writers_ended(const NodeState& node) {
  const CensusRecord* census = current_census(node);
  return census != nullptr && census->found.writers_ended == node.daemon_down_since;
}

std::optional<PendingFence> census_fence(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const CensusRecord* census = current_census(node);
  if (census == nullptr || !needs_census(state, id)) return std::nullopt;
  const NodeBoot host{id, node.boot};
  if (may_have_working_guest(state, host, census->found)) return std::nullopt;
  if (!is_awaited(state, host, census->found)) return std::nullopt;
  const ClusterTime due = std::max(end_of_daemon_wait(state, node, kDaemonRestartWait),
                                   census->since + kCensusAgreement);
  return PendingFence{due, census_blocker(state, id, census->found)};
}

}  // namespace clusterd

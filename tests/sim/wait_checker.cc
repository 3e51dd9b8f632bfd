#include "tests/sim/wait_checker.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kWaitCheckInterval = std::chrono::seconds(2);
// Covers the pauses between two queries of the power status, and a closed flow control.
constexpr Duration kIdleAllowance = std::chrono::seconds(20);

bool is_device_sound(const SimDevice& device, NodeId host) {
  return device.target == host && device.responds && !device.rejects && !device.ignores &&
         device.agent_problem.empty() && device.unreachable_nodes.empty();
}

// Returns whether the protocol requires more than "off" for this node (R17, R19, R20).
bool needs_more_evidence(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  if (node.facts.may_sleep || is_replaced(state, id) || sign_of_life(state, id)) return true;
  return node.loss && (node.loss->manual == ManualFence::cancelled || node.loss->ambiguous ||
                       !node.loss->lost_during_fence.empty());
}

bool has_waiting_vm(const ClusterState& state, const NodeBoot& host) {
  return std::ranges::any_of(state.vms.on(host.node), [&](const auto& vm) {
    return vm.second.holders.contains(host) && should_run(vm.second);
  });
}

}  // namespace

void WaitChecker::start() {
  cluster_.env().queue.after(kWaitCheckInterval, [this] {
    start();
    const SimNode* authority = cluster_.authority();
    if (authority == nullptr || authority->flipped()) return idle_.clear();
    const ClusterState& state = authority->state();
    if (std::exchange(epoch_, state.position.epoch) != state.position.epoch) {
      idle_.clear();
      explained_.clear();
    }
    auto violation = check_hosts(*authority);
    if (!violation) violation = check_retries(state, authority->cluster_time());
    if (violation) cluster_.checkers().fail(violation->rule, violation->detail);
  });
}

// Returns whether the members have been able to agree and to act since the last examination.
bool WaitChecker::is_undisturbed(const SimNode& authority) const {
  const ClusterState& state = authority.state();
  if (!state.is_armed() || is_cluster_powering_off(state)) return false;
  if (cluster_.env().faults.agent_dies != 0) return false;
  const std::vector<NodeId> active = cluster_.active_nodes();
  return std::ranges::all_of(state.view.voters, [&](const auto& member) {
    const NodeId id = member.first;
    if (member.second.phase != MemberPhase::synced) return true;
    return std::ranges::count(active, id) != 0 &&
           cluster_.node(id).responsive_for() >= kWaitCheckInterval &&
           (id == authority.id() ||
            cluster_.network().together_for(authority.id(), id) >= kWaitCheckInterval);
  });
}

bool WaitChecker::is_evidently_off(const ClusterState& state, NodeId id) const {
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr || declaration->fencing.empty()) return false;
  if (member_of(state, id) != nullptr || state.view.daemon_down.contains(id)) return false;
  const NodeState& node = state.nodes.at(id);
  SimDevices& devices = cluster_.devices();
  const auto is_off = [&](const std::string& name) {
    return devices.knows(name) && is_device_sound(devices.device(name), id) &&
           devices.read(name) == Power::off && is_off_trusted(node, name, node.boot) &&
           !node.device_status.at(name).cuts_late;
  };
  // A miswired BMC that reports "on" overrules the later levels (R18).
  for (const auto& level : declaration->fencing) {
    if (std::ranges::all_of(level, is_off)) return true;
    const auto is_wired = [&](const std::string& name) {
      return devices.knows(name) && devices.device(name).target == id;
    };
    if (!std::ranges::all_of(level, is_wired)) return false;
  }
  return false;
}

// The time of a power operation does not count, because a slow agent is no fault of the cluster.
std::optional<Violation> WaitChecker::check_hosts(const SimNode& authority) {
  if (!cluster_.options().confirms_power_off) return std::nullopt;
  const ClusterState& state = authority.state();
  for (const auto& [id, host] : cluster_.env().world.hosts()) {
    const auto node = state.nodes.find(id);
    const bool waits = !host.powered && node != state.nodes.end() &&
                       has_waiting_vm(state, {id, node->second.boot}) &&
                       is_evidently_off(state, id) && !needs_more_evidence(state, id) &&
                       is_undisturbed(authority);
    if (!waits) idle_.erase(id);
    if (!waits || node->second.power) continue;
    const ClusterSettings& settings = state.config.cluster;
    const bool backs_off = node->second.loss && node->second.loss->attempts > 0;
    const Duration limit = kIdleAllowance + settings.priority_delay +
                           (backs_off ? settings.timers.fence_backoff_max : Duration(0));
    if ((idle_[id] += kWaitCheckInterval) <= limit) continue;
    idle_.erase(id);
    return Violation{"L5", fmt::format("the VMs of {} wait although a trusted device reports it as "
                                       "off",
                                       name_of(id))};
  }
  return std::nullopt;
}

std::optional<Violation> WaitChecker::check_retries(const ClusterState& state, ClusterTime now) {
  for (const auto& [id, vm] : state.vms) {
    if (!vm.failures.starts.since || !should_run(vm) || !vm.holders.empty()) continue;
    for (const auto& [node, recorded] : vm.failures.starts.nodes) {
      const FailedStart* failure = delaying_failure(state, vm, node, now);
      if (failure == nullptr || class_of(failure->error) != StartErrorClass::node) continue;
      const std::pair observed(failure->at, vm.readiness.version);
      if (readiness_on(vm, node) == Readiness::failed) explained_[{id, node}] = observed;
      const NeedProblems& problems = vm.readiness.unready.get(node);
      const bool passes =
          problems.empty() || problems.front().cause == CheckCause::storage_unproven;
      const auto earlier = explained_.find({id, node});
      if (!passes || earlier == explained_.end() || earlier->second != observed) continue;
      return Violation{"L5", fmt::format("{} still backs off from {}, which has been repaired",
                                         name_of(id), name_of(node))};
    }
  }
  return std::nullopt;
}

}  // namespace clusterd::sim

#include "clusterd/engine/placement/protection/protection.h"

#include <algorithm>
#include <array>

#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/placement/protection/failure_model.h"
#include "clusterd/engine/placement/protection/readiness_report.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/model/config/fence_target.h"

namespace clusterd {

bool can_fence_by_device(const ClusterState& state, NodeId id, std::optional<NodeId> executor,
                         HostFailure failure) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  const NodeState& node = state.nodes.at(id);
  if (declaration == nullptr || node.facts.may_sleep) return false;
  const auto responds = [&](const std::string& name) {
    if (failure == HostFailure::crash) return true;
    const auto device = state.config.fence_devices.find(name);
    return device != state.config.fence_devices.end() && outlives_its_host(device->second);
  };
  const auto usable = [&](const std::vector<std::string>& level) {
    return !level.empty() && std::all_of(level.begin(), level.end(), [&](const auto& device) {
      return responds(device) && is_device_verified(node, device, node.boot) &&
             !node.device_status.at(device).failed_fence && !device_problem(node, device) &&
             !(executor && node.device_status.at(device).unreachable_from.contains(*executor));
    });
  };
  return std::any_of(declaration->fencing.begin(), declaration->fencing.end(), usable);
}

bool can_be_fenced(const ClusterState& state, NodeId id) {
  if (node_declaration(state, id) == nullptr) return false;
  const NodeState& node = state.nodes.at(id);
  if (node.facts.may_sleep) return false;
  return has_trusted_watchdog(state, node) || can_fence_by_device(state, id, std::nullopt);
}

void assume_devices_work(ClusterState& state, NodeId id) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr) return;
  NodeState& node = state.nodes.at(id);
  DeviceStatus verified;
  verified.boot = node.boot;
  verified.power = Power::on;
  for (const auto& level : declaration->fencing) {
    for (const std::string& device : level) node.device_status.try_emplace(device, verified);
  }
}

const char* name_of(Exposure exposure) {
  static constexpr std::array kNames{"blocked",    "no_other_node", "no_fencing",
                                     "no_quorum",  "undeclared",    "no_ready_node",
                                     "unverified", "one_copy",      "resyncing"};
  static_assert(kNames.size() == static_cast<std::size_t>(enum_last(Exposure{})) + 1);
  return kNames.at(static_cast<std::size_t>(exposure));
}

std::map<Exposure, std::size_t> unprotected_vms(const ClusterState& state, bool quorate) {
  const FailureModel model(state, state.time);
  FlatMap<NodeId, Exposure> exposed;
  for (const auto& [id, node] : state.nodes) {
    if (!can_be_fenced(state, id)) {
      exposed[id] = Exposure::unfenceable;
    } else if (const auto blocker = model.blocker({id})) {
      exposed[id] = blocker->node ? Exposure::unfenceable : Exposure::no_quorum;
    }
  }
  const auto synced = std::ranges::count_if(state.view.members(), [](const auto& member) {
    return member.second.phase == MemberPhase::synced;
  });
  const bool blocked = !quorate || !may_start(state);
  std::map<Exposure, std::size_t> counts{{Exposure::blocked, 0},
                                         {Exposure::alone, 0},
                                         {Exposure::unfenceable, 0},
                                         {Exposure::no_quorum, 0},
                                         {Exposure::undeclared, undeclared_domains(state).size()}};
  counts[Exposure::not_ready] = counts[Exposure::unverified] = 0;
  if (!state.config.mirrors.empty()) counts[Exposure::one_copy] = counts[Exposure::resyncing] = 0;
  const ReadyNodes ready_nodes(state, state.time);
  for (const auto& [id, vm] : state.vms) {
    const auto host = active_on(vm);
    // A drill may confine its canary to one node, and gives it a new mirror.
    if (!host || !should_run(vm) || is_canary(state, id)) continue;
    const bool alone = synced - (synced_member(state, host->node) == nullptr ? 0 : 1) == 0;
    if (blocked) {
      ++counts[Exposure::blocked];
    } else if (alone) {
      ++counts[Exposure::alone];
    } else if (const auto found = exposed.find(host->node); found != exposed.end()) {
      ++counts[found->second];
    } else if (const Redundancy copies = vm_storage().redundancy(state, vm);
               copies != Redundancy::full) {
      ++counts[copies == Redundancy::resyncing ? Exposure::resyncing : Exposure::one_copy];
    } else if (const Readiness best = ready_nodes.best(vm); best != Readiness::ready) {
      ++counts[best == Readiness::unknown ? Exposure::unverified : Exposure::not_ready];
    }
  }
  return counts;
}

}  // namespace clusterd

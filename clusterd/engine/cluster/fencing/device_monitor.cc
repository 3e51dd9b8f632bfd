#include "clusterd/engine/cluster/fencing/device_monitor.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/fence_endpoint.h"
#include "clusterd/model/config/fence_target.h"

namespace clusterd {
namespace {

constexpr Duration kUnverifiedInterval{60000};  // for a device that did not report "on"
// The least interval while some member has not queried a device since it joined. The reserve
// counts on that member in the meantime.
constexpr Duration kUntestedInterval{5000};
constexpr Duration kRotationInterval{300000};  // at most, while some member cannot reach it

struct DueQuery {
  ClusterTime last;  // when the devices of `target` were last queried
  NodeId target;
};

bool can_execute(const ClusterState& state, NodeId id, const Member& member) {
  return member.phase == MemberPhase::synced && !state.nodes.at(id).facts.no_quorum;
}

// Returns whether a member that may have to fence `target` has not queried its devices yet.
bool has_untested_executor(const ClusterState& state, NodeId target) {
  const auto& polled = state.nodes.at(target).devices_polled_at;
  return std::ranges::any_of(state.view.voters, [&](const auto& member) {
    const NodeId id = member.first;
    return id != target && !polled.contains(id) && can_execute(state, id, member.second);
  });
}

// Returns whether a BMC that is not known to be that of `target` could be recognized now, because
// the hosts have reported other UUIDs since its last query.
bool awaits_comparison(const ClusterState& state, NodeId target, const std::string& name) {
  const NodeState& node = state.nodes.at(target);
  const DeviceStatus& device = node.device_status.at(name);
  if (device.identity.owner == DeviceOwner::own || node.facts.system_uuid.is_nil()) return false;
  const auto declared = state.config.fence_devices.find(name);
  return declared != state.config.fence_devices.end() &&
         bmc_protocol(declared->second.agent) != BmcProtocol::none &&
         device.compared_with != digest_of_hosts(host_uuids(state));
}

// Returns when a device of `target` must be queried again.
ClusterTime next_query_time(const ClusterState& state, NodeId target, const std::string& name) {
  const NodeState& node = state.nodes.at(target);
  const DeviceStatus& device = node.device_status.at(name);
  if (device.power != Power::on || device.failed_fence == Power::unknown)
    return device.at + kUnverifiedInterval;
  Duration interval = state.config.cluster.timers.fence_monitor_interval;
  if (device_problem(node, name)) interval = std::min(interval, kUnverifiedInterval);
  if (has_untested_executor(state, target) || awaits_comparison(state, target, name)) {
    // After a cold start, each voter queries every other node. Limit that to one query per second.
    const Duration paced = std::chrono::seconds(std::ranges::distance(state.view.members()));
    return device.at + std::min(interval, std::max(kUntestedInterval, paced));
  }
  const bool all_reach_it = device.unreachable_from.empty();
  return device.at + (all_reach_it ? interval : std::min(interval, kRotationInterval));
}

// Returns the query if any device of the node is due, and lowers `next` to the next due time.
std::optional<DueQuery> due_query(const ClusterState& state, NodeId id, ClusterTime now, bool busy,
                                  std::optional<ClusterTime>& next) {
  const NodeState& node = state.nodes.at(id);
  const NodeDeclaration* declaration = node_declaration(state, id);
  const Member* member = member_of(state, id);
  if (declaration == nullptr || member == nullptr || member->boot == BootId{} || node.power ||
      is_replaced(state, id)) {
    return std::nullopt;
  }
  bool due = false;
  for (const auto& level : declaration->fencing) {
    for (const std::string& device : level) {
      const auto found = node.device_status.find(device);
      if (found == node.device_status.end() || found->second.boot != member->boot) {
        due = true;
        continue;
      }
      if (found->second.history == DeviceHistory::untrusted) continue;
      if (busy && is_off_trusted(node, device, member->boot)) continue;
      const ClusterTime at = next_query_time(state, id, device);
      due = due || at <= now;
      if (at > now) keep_earliest(next, at);
    }
  }
  if (!due) return std::nullopt;
  DueQuery query{{}, id};
  for (const auto& [member_id, at] : node.devices_polled_at) query.last = std::max(query.last, at);
  return query;
}

// Another node queries the devices, because that tests the path that a fence would use. The member
// whose last query is oldest goes next, so that every path is tested before it is needed. A node
// that is alone queries its own devices.
NodeId next_query_executor(const ClusterState& state, NodeId target) {
  std::vector<NodeId> able = fence_executors(state, target);
  if (able.empty()) return target;
  // Spread the first queries for different targets over the members.
  const auto first = static_cast<std::ptrdiff_t>(target.value % able.size());
  std::rotate(able.begin(), able.begin() + first, able.end());
  const NodeState& node = state.nodes.at(target);
  const auto earlier = [&](NodeId a, NodeId b) {
    const auto polled_at = [&](NodeId id) {
      const auto found = node.devices_polled_at.find(id);
      return found == node.devices_polled_at.end() ? ClusterTime{} : found->second;
    };
    return polled_at(a) < polled_at(b);
  };
  // After one failure, the member that succeeded most recently repeats the query. Its result shows
  // whether the device or the network path is at fault.
  for (const auto& level : node_declaration(state, target)->fencing) {
    for (const std::string& name : level) {
      const auto device = node.device_status.find(name);
      if (device == node.device_status.end() || device->second.recent_failures != 1) continue;
      std::vector<NodeId> others = able;
      std::erase_if(others,
                    [&](NodeId id) { return device->second.unreachable_from.contains(id); });
      if (!others.empty()) return *std::max_element(others.begin(), others.end(), earlier);
    }
  }
  return *std::min_element(able.begin(), able.end(), earlier);
}

// The number of concurrent calls to each endpoint.
using Calls = std::map<std::string, std::uint32_t>;

template <class Visit>
void each_device(const ClusterState& state, NodeId id, Visit visit) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr) return;
  for (const auto& level : declaration->fencing) {
    for (const std::string& name : level) {
      const auto device = state.config.fence_devices.find(name);
      if (device != state.config.fence_devices.end()) {
        visit(device->second, fence_endpoint(name, device->second));
      }
    }
  }
}

void add_calls(const ClusterState& state, NodeId id, Calls& calls) {
  each_device(state, id,
              [&](const FenceDevice&, const std::string& endpoint) { ++calls[endpoint]; });
}

// Returns whether the node's devices can be queried without exceeding `parallel_calls`. An idle
// endpoint accepts the devices of any one node, because the executor serializes its calls.
bool has_free_calls(const ClusterState& state, NodeId id, const Calls& running) {
  Calls own;
  add_calls(state, id, own);
  bool room = true;
  each_device(state, id, [&](const FenceDevice& device, const std::string& endpoint) {
    const auto others = running.find(endpoint);
    if (others == running.end()) return;
    room = room && others->second + own.at(endpoint) <= device.parallel_calls;
  });
  return room;
}

}  // namespace

std::vector<NodeId> fence_executors(const ClusterState& state, NodeId target) {
  std::vector<NodeId> able;
  for (const auto& [id, member] : state.view.voters) {
    if (id != target && can_execute(state, id, member)) able.push_back(id);
  }
  const auto reaches_all = [&devices = state.nodes.at(target).device_status](NodeId id) {
    return std::none_of(devices.begin(), devices.end(), [&](const auto& device) {
      return device.second.power != Power::unknown && device.second.unreachable_from.contains(id);
    });
  };
  std::stable_partition(able.begin(), able.end(), reaches_all);
  return able;
}

void record_fence_statuses(NodeState& node, const std::map<std::string, Power>& statuses) {
  for (auto& [device, known] : node.device_status) {
    const auto status = statuses.find(device);
    if (status == statuses.end()) continue;
    known.failed_fence = status->second;
    if (status->second == Power::off) known.failed_fence.reset();
  }
}

void plan_device_monitoring(const ClusterState& state, ClusterTime now, bool busy,
                            PowerPlan& plan) {
  std::vector<DueQuery> due;
  for (const auto& [id, node] : state.nodes) {
    const auto query = due_query(state, id, now, busy, plan.next);
    if (query) due.push_back(*query);
  }
  if (due.empty()) return;
  Calls running;
  for (const auto& [id, node] : state.nodes) {
    if (node.power) add_calls(state, id, running);
  }
  for (const OperatePower& intent : plan.intents) add_calls(state, intent.target.node, running);
  // The longest wait goes first, so that a node with a slow device cannot starve the others.
  std::stable_sort(due.begin(), due.end(),
                   [](const DueQuery& a, const DueQuery& b) { return a.last < b.last; });
  for (const DueQuery& query : due) {
    const NodeId id = query.target;
    if (!has_free_calls(state, id, running)) continue;
    plan.intents.push_back(OperatePower{PowerOpKind::power_status,
                                        NodeBoot{id, state.view.member(id).boot},
                                        next_query_executor(state, id)});
    add_calls(state, id, running);
  }
}

}  // namespace clusterd

#include "clusterd/engine/kernel/failover_records.h"

#include <algorithm>
#include <iterator>
#include <numeric>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/calendar.h"

namespace clusterd {
namespace {

// Returns FailoverRecord::detection.
std::optional<Duration> satellite_detection(const ClusterState& state,
                                            const FailoverRecord& failover) {
  Duration longest{0};
  for (const auto& [id, fenced] : failover.fenced) {
    const auto satellite = state.satellites.nodes.find(id);
    if (satellite == state.satellites.nodes.end()) return std::nullopt;
    if (!satellite->second.suspect) continue;  // only its daemon is down
    longest = std::max(longest, failover.ring - satellite->second.suspect_since);
  }
  return longest + kSuspicionDelay + kSatelliteProbeInterval;
}

}  // namespace

void open_failover(ClusterState& state, const FlatSet<NodeId>& lost, ClusterTime ring,
                   NodeId planner) {
  FailoverRecord failover;
  // trim_failovers() always keeps the newest record.
  failover.id = state.failovers.empty() ? 1 : state.failovers.rbegin()->first + 1;
  failover.epoch = state.position.epoch;
  failover.ring = ring;
  failover.wall = differing_date(state, ring);
  failover.view_installed = state.time;
  failover.coordinator = planner;
  for (const NodeId& id : lost) {
    const NodeState& node = state.nodes.at(id);
    for (const auto& [vm_id, vm] : state.vms.on(id)) {
      const NodeBoot host{id, node.boot};
      if (!vm.holders.contains(host) || !should_run(vm)) continue;
      VmRecovery recovery;
      recovery.from = host;
      failover.vms.try_emplace(vm_id, recovery);
      failover.names.try_emplace(vm_id, vm.name);
      failover.fenced[id] = std::nullopt;
    }
  }
  if (failover.vms.empty()) return;
  failover.detection = satellite_detection(state, failover);
  for (const auto& [id, when] : failover.fenced) state.nodes.at(id).loss->failover = failover.id;
  for (const auto& [vm_id, recovery] : failover.vms) state.vms.at(vm_id).failover = failover.id;
  state.failovers.emplace(failover.id, std::move(failover));
  trim_failovers(state);
}

namespace {

std::size_t failover_size(const FailoverRecord& failover) {
  std::size_t size = 0;
  for (const auto& [id, name] : failover.names) size += kFailoverEntry + name.size();
  return size;
}

bool active_in_view(const ClusterState& state, const VmState& vm) {
  return std::any_of(vm.holders.begin(), vm.holders.end(), [&](const auto& holder) {
    return is_active(holder.second.state) && in_view(state, holder.first);
  });
}

}  // namespace

void settle_failovers(ClusterState& state) {
  const VmTable& vms = state.vms;
  for (auto& numbered : state.failovers) {
    FailoverRecord& failover = numbered.second;
    if (failover.done) continue;
    // Equal VMs start in the order of their ids, so the search from the end is usually short.
    const auto last = std::reverse_iterator(failover.vms.end());
    const bool waiting =
        std::any_of(last, std::reverse_iterator(failover.vms.begin()), [&](const auto& entry) {
          const auto vm = vms.find(entry.first);
          if (vm == vms.end() || vm->second.failover != failover.id) return false;
          return should_run(vm->second) && !active_in_view(state, vm->second);
        });
    // The failover also ends if the node returns with its VMs before it is confirmed dead.
    if (waiting) continue;
    failover.done = true;
    record(state, EventKind::failover_done, std::nullopt, std::nullopt,
           notice::failover_finished(failover.id));
  }
}

void trim_failovers(ClusterState& state) {
  auto& records = state.failovers;
  if (records.empty()) return;
  std::size_t old = std::accumulate(
      records.begin(), std::prev(records.end()), std::size_t{0},
      [](std::size_t sum, const auto& entry) { return sum + failover_size(entry.second); });
  while (records.size() > kFailoverLimit || old > kOldFailoversAllowance) {
    old -= failover_size(records.begin()->second);
    records.erase(records.begin());
  }
}

}  // namespace clusterd

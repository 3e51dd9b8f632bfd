#include "clusterd/engine/placement/protection/downtime.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/late_cut.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/model/cluster/fence_timing.h"

namespace clusterd {
namespace {

// The time that the surviving daemons need to agree on a new view (R3) on a busy machine.
constexpr Duration kAgreement{300};
// A fence needs four device calls: status, off, status, and a final status query. The agent starts
// only twice, and starting its Python interpreter dominates the time of a fast query.
constexpr int kCallsPerFence = 4;
constexpr Duration kAgentStart{300};
// a death confirmed this soon after the loss cannot come from an operator
constexpr Duration kAtOnce{1000};
constexpr Duration kDay{86'400'000};
constexpr int kLongestChain = 8;  // start_after dependencies are followed to this depth

// Tracks the longest interval between begin() and end() for each key.
template <class Key>
class Spans {
 public:
  void begin(const Key& key, ClusterTime at) { begun_[key] = at; }
  void end(const Key& key, ClusterTime at) {
    const auto found = begun_.find(key);
    if (found == begun_.end()) return;
    longest_[key] = std::max(longest_[key], at - found->second);
    begun_.erase(found);
  }
  void forget(const Key& key) { begun_.erase(key); }
  [[nodiscard]] std::optional<ClusterTime> since(const Key& key) const {
    const auto found = begun_.find(key);
    return found == begun_.end() ? std::nullopt : std::optional(found->second);
  }
  [[nodiscard]] std::map<Key, Duration> take() && { return std::move(longest_); }

 private:
  std::map<Key, ClusterTime> begun_;
  std::map<Key, Duration> longest_;
};

// Returns how long the level took in its last drill, or 0 unless that is known and it still works.
Duration drilled_fence(const NodeState& node, const std::vector<std::string>& level) {
  Duration took{0};
  for (const std::string& device : level) {
    const auto proof = node.proofs.devices.find(device);
    const bool works = proof != node.proofs.devices.end() && !proof->second.failure &&
                       is_device_verified(node, device, node.boot);
    if (!works) return Duration(0);
    took = std::max(took, proof->second.took);
  }
  return took;
}

// Returns how many nodes would share the VMs of `lost`. A spare node takes all of them.
std::size_t recovery_targets(const ClusterState& state, NodeId lost) {
  std::size_t workers = 0;
  for (const auto& [id, member] : state.view.members()) {
    const NodeDeclaration* declared = node_declaration(state, id);
    if (id == lost || declared == nullptr || member.phase != MemberPhase::synced) continue;
    if (state.nodes.at(id).maintenance || declared->role == NodeRole::quorum) continue;
    if (declared->role == NodeRole::backup) return 1;
    ++workers;
  }
  return std::max<std::size_t>(workers, 1);
}

}  // namespace

Downtime::Downtime(const ClusterState& state, Duration detection)
    : state_(state), detection_(detection), agreement_(kAgreement) {
  if (detection == Duration(0)) return;
  Spans<VmId> starts;
  Spans<VmId> recoveries;
  Spans<VmId> boots;
  Spans<NodeId> fences;
  Spans<NodeId> losses;
  for (const auto& [sequence, event] : state.history) {
    if (event.vm) {
      if (event.kind == EventKind::vm_starting) {
        starts.begin(*event.vm, event.at);
        boots.begin(*event.vm, event.at);
        if (event.cause == Cause::node_lost) recoveries.begin(*event.vm, event.at);
      }
      if (event.kind == EventKind::guest_agent_up) boots.end(*event.vm, event.at);
      if (event.kind == EventKind::vm_running) {
        starts.end(*event.vm, event.at);
        recoveries.end(*event.vm, event.at);
      }
      if (event.kind == EventKind::vm_failed) {
        starts.forget(*event.vm);
        recoveries.forget(*event.vm);
        boots.forget(*event.vm);
      }
    } else if (event.node) {
      if (event.kind == EventKind::node_lost) {
        // The fence of a running node includes the time in which Corosync notices its effect.
        fences.since(*event.node) ? fences.forget(*event.node)
                                  : losses.begin(*event.node, event.at);
      }
      if (event.kind == EventKind::fence_started) fences.begin(*event.node, event.at);
      if (event.kind == EventKind::node_dead) {
        // A death confirmed at once, without a fence, means that the node was found powered off
        // (R18). That interval counts as its fencing time.
        const auto lost = losses.since(*event.node);
        const bool at_once = lost && event.at - *lost < kAtOnce;
        if (at_once && !fences.since(*event.node)) fences.begin(*event.node, *lost);
        fences.end(*event.node, event.at);
      }
      if (event.kind == EventKind::fence_failed) fences.forget(*event.node);
    }
  }
  starts_ = std::move(starts).take();
  // A start during a failover is more representative than one during the initial mass start.
  for (const auto& [vm, took] : std::move(recoveries).take()) starts_[vm] = took;
  boots_ = std::move(boots).take();
  fences_ = std::move(fences).take();
  for (const auto& [vm, took] : starts_) longest_start_ = std::max(longest_start_, took);
  for (const auto& [id, node] : state.nodes) {
    longest_start_ = std::max(longest_start_, node.proofs.vms.took);
  }
  for (const auto& [id, record] : state.failovers) {
    agreement_ = std::max(agreement_, record.view_installed - record.ring);
  }
}

// The planner starts VMs in order of priority, in batches of parallel_starts_per_node.
std::int64_t Downtime::batches_before(const VmId& id, NodeId lost) const {
  const auto& limit = state_.config.cluster.parallel_starts_per_node;
  if (!limit) return 0;
  const auto [queue, is_new] = queues_.try_emplace(lost);
  auto& [at_once, order] = queue->second;
  const auto place_of = [&](const VmId& vm_id, const VmState& vm) {
    const auto* declared = vm_declaration(state_, vm);
    const auto* priority = declared == nullptr
                               ? nullptr
                               : effective_value(state_.config, *declared, &VmPolicy::priority);
    return std::pair(-std::int64_t{priority == nullptr ? kDefaultPriority : *priority}, vm_id);
  };
  if (is_new) {
    at_once = static_cast<std::int64_t>(*limit * recovery_targets(state_, lost));
    for (const auto& [other, vm] : state_.vms.on(lost)) {
      const auto host = active_on(vm);
      if (host && host->node == lost && should_run(vm)) order.push_back(place_of(other, vm));
    }
    std::sort(order.begin(), order.end());
  }
  const auto own = std::lower_bound(order.begin(), order.end(), place_of(id, state_.vms.at(id)));
  return (own - order.begin()) / at_once;
}

Duration Downtime::start(const VmId& id) const {
  const auto seen = starts_.find(id);
  return seen == starts_.end() ? longest_start_ : seen->second;
}

// Returns the time from the confirmation of the node's death to the start of the VM. This includes
// the wait for start_after dependencies that ran on the same node.
Duration Downtime::until_started(const VmId& id, NodeId lost, int depth) const {
  const VmState& vm = state_.vms.at(id);
  Duration wait = batches_before(id, lost) * longest_start_;
  const auto* own = depth < kLongestChain ? vm_declaration(state_, vm) : nullptr;
  const auto* first =
      own == nullptr ? nullptr : effective_value(state_.config, *own, &VmPolicy::start_after);
  if (first == nullptr) return wait + start(id);
  for (const std::string& name : *first) {
    const auto declared = state_.config.vms.find(name);
    if (declared == state_.config.vms.end()) continue;
    const auto other = state_.vms.find(declared->second.domain.uuid);
    if (other == state_.vms.end() || !should_run(other->second)) continue;
    const auto host = active_on(other->second);
    if (!host || host->node != lost) continue;
    const Duration timeout = state_.config.cluster.timers.start_after_timeout;
    wait = std::max(wait, std::min(until_up(other->first, lost, depth + 1), timeout));
  }
  return wait + start(id);
}

// Like until_started(), but a VM that is checked is up only when its guest agent responds.
Duration Downtime::until_up(const VmId& id, NodeId lost, int depth) const {
  if (const auto known = up_.find({id, depth}); known != up_.end()) return known->second;
  Duration up = until_started(id, lost, depth);
  const auto boot = boots_.find(id);
  const bool checked = guest_evidence(state_, state_.vms.at(id)) != GuestEvidence::unchecked;
  if (checked && boot != boots_.end()) up += std::max(boot->second - start(id), Duration(0));
  up_[{id, depth}] = up;
  return up;
}

// Returns how long it would take to confirm the node's death: its longest observed fence, which
// includes the last drill of its first fencing level. Without one, it is an estimate from the query
// time of its first usable level, or else the watchdog wait.
std::optional<Duration> Downtime::fence(NodeId id) const {
  if (!can_be_fenced(state_, id)) return std::nullopt;
  const NodeState& node = state_.nodes.at(id);
  const auto& levels = node_declaration(state_, id)->fencing;
  const Duration drilled = levels.empty() ? Duration(0) : drilled_fence(node, levels.front());
  if (const auto seen = fences_.find(id); seen != fences_.end()) {
    return std::max(seen->second, drilled);
  }
  if (drilled > Duration(0)) return drilled + power_cut_wait(state_, id, levels.front());
  for (const auto& level : levels) {
    Duration slowest{0};
    Duration waits{0};
    bool usable = !level.empty();
    for (const std::string& device : level) {
      usable = usable && is_device_verified(node, device, node.boot);
      if (!usable) break;
      slowest = std::max(slowest, query_time(node.device_status.at(device)));
      const auto declared = state_.config.fence_devices.find(device);
      if (declared == state_.config.fence_devices.end()) continue;
      waits = std::max(waits, expected_waits(declared->second));
    }
    if (usable && slowest > Duration(0)) {
      const Duration start = std::min(slowest, kAgentStart);
      return start * 2 + (slowest - start) * kCallsPerFence + waits +
             power_cut_wait(state_, id, level);
    }
  }
  if (has_trusted_watchdog(state_, node)) return watchdog_expiry_wait(state_, *node.watchdog);
  return std::nullopt;
}

std::optional<DowntimeReport> Downtime::predicted(const VmState& vm, const VmId& id) const {
  const auto host = active_on(vm);
  if (detection_ == Duration(0) || !host || !should_run(vm)) return std::nullopt;
  const auto fenced = fence(host->node);
  const auto lease = lock_lease(state_, id);
  if (!fenced || !lease || longest_start_ == Duration(0)) return std::nullopt;
  const Duration detected =
      is_satellite(state_, host->node) ? kSatelliteTimeout + kSatelliteProbeInterval : detection_;
  DowntimeReport report{detected, agreement_, *fenced + fence_delay(state_, host->node),
                        until_started(id, host->node, 0)};
  // A lease runs from the failure. The last start that fails begins just before it ends.
  const Duration left = *lease - (report.detected + report.agreed + report.fenced);
  if (left > Duration(0)) report.locked = left + std::max(kTransientRetry, start(id));
  return report;
}

std::optional<Duration> Downtime::measured(const VmId& id, ClusterTime now) const {
  if (detection_ == Duration(0)) return std::nullopt;
  for (auto record = state_.failovers.rbegin(); record != state_.failovers.rend(); ++record) {
    const FailoverRecord& failover = record->second;
    if (now - failover.ring >= kDay) break;
    const auto vm = failover.vms.find(id);
    if (vm != failover.vms.end() && vm->second.active) {
      return failover.detection.value_or(detection_) + (*vm->second.active - failover.ring);
    }
  }
  return std::nullopt;
}

}  // namespace clusterd

#include "clusterd/engine/kernel/failover_records.h"

#include <algorithm>
#include <iterator>
#include <numeric>
#include <utility>
#include <variant>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/guest_recovery.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/notices/recovery.h"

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

// An answer from now on belongs to the new failover of the VM.
void hand_over_recovery(ClusterState& state, const VmId& id) {
  for (auto& [number, earlier] : state.failovers) {
    const auto found = earlier.vms.find(id);
    if (found == earlier.vms.end()) continue;
    GuestRecovery& guest = found->second.guest;
    if (guest.is_open()) guest.state = RecoveryState::lost_again;
    guest.due.reset();
  }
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
      if (state.feature_level >= kGuestRecoveryLevel) {
        hand_over_recovery(state, vm_id);
        recovery.guest.state = RecoveryState::down;
      }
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

template <class T, class... Types>
constexpr bool kIsOneOf = (std::is_same_v<T, Types> || ...);

// The VMs whose recovery an entry may advance. A failover can have thousands of VMs and several
// entries for each, so only rare entries examine all of them.
struct AffectedVms {
  bool all = false;
  std::optional<VmId> one{};
};

AffectedVms affected_vms(const Body& body) {
  return std::visit(
      []<class T>(const T& entry) -> AffectedVms {
        if constexpr (requires { requires std::is_same_v<decltype(entry.vm), VmId>; }) {
          return {false, entry.vm};
        } else {
          return {kIsOneOf<T, InstallView, AttachSatellite, InventoryDone, ClusterCommandEntry,
                           SiteCommandEntry, AdvancePlan, Tick>};
        }
      },
      body);
}

void follow_recovery(ClusterState& state, const FailoverRecord& failover, const VmId& id,
                     VmRecovery& recovery) {
  // The end of an open failover reports the answer.
  if (!follow_guest(state, id, recovery.guest) || !failover.done) return;
  record(state, EventKind::vm_healthy, std::nullopt, id,
         notice::failover_late_answer(vm_name(state, id), failover.id, state.time - failover.ring));
}

void follow_recoveries(ClusterState& state, FailoverRecord& failover, const AffectedVms& affected) {
  if (affected.all) {
    for (auto& [id, recovery] : failover.vms) follow_recovery(state, failover, id, recovery);
  } else if (affected.one) {
    const auto found = failover.vms.find(*affected.one);
    if (found != failover.vms.end()) follow_recovery(state, failover, found->first, found->second);
  }
}

bool is_waiting_for(const ClusterState& state, const FailoverRecord& failover, const VmId& id,
                    const GuestRecovery& guest) {
  const RecoveryState current = guest.state_at(state.time);
  const bool is_recorded = current != RecoveryState::unrecorded;
  if (is_recorded && current != RecoveryState::down && current != RecoveryState::booting) {
    return false;
  }
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || !should_run(vm->second)) return false;
  // The failover also ends if the node returns with its VMs before it is confirmed dead.
  return is_recorded ||
         (vm->second.failover == failover.id && !is_active_in_view(state, vm->second));
}

Notice final_notice(const FailoverRecord& failover, ClusterTime now) {
  if (failover.vms.empty() ||
      failover.vms.begin()->second.guest.state == RecoveryState::unrecorded) {
    return notice::failover_finished(failover.id);
  }
  std::vector<NamedRecovery> vms = recoveries_of(failover, now);
  const bool is_complete = std::ranges::all_of(
      vms, [](const NamedRecovery& vm) { return vm.state >= RecoveryState::unchecked; });
  const auto& type = is_complete ? notice::failover_complete : notice::failover_incomplete;
  return type(failover.id, summarize_recoveries(std::move(vms)));
}

}  // namespace

void settle_failovers(ClusterState& state, const Body& body, bool reconfigured) {
  const AffectedVms affected = reconfigured ? AffectedVms{true} : affected_vms(body);
  if (affected.all || affected.one) follow_arrived_guests(state, affected.one);
  for (auto& numbered : state.failovers) {
    FailoverRecord& failover = numbered.second;
    follow_recoveries(state, failover, affected);
    if (failover.done) continue;
    // Equal VMs start in the order of their ids, so the search from the end is usually short.
    const auto last = std::reverse_iterator(failover.vms.end());
    const bool waiting =
        std::any_of(last, std::reverse_iterator(failover.vms.begin()), [&](const auto& entry) {
          return is_waiting_for(state, failover, entry.first, entry.second.guest);
        });
    if (waiting) continue;
    follow_recoveries(state, failover, {true});
    failover.done = true;
    record(state, EventKind::failover_done, std::nullopt, std::nullopt,
           final_notice(failover, state.time));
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

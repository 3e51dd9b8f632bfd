#include "clusterd/engine/vm/lifecycle/restart_policy.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/notices/vm.h"

namespace clusterd {

void on_guest_shutdown(ClusterState& state, VmId id, VmState& vm, NodeId node, Notice stays_off) {
  const auto policy = resolved(state, vm);
  if (policy && policy->on_guest_shutdown == OnGuestShutdown::restart) {
    count_failure(state, id, vm, node, notice::failure_guest_shutdown());
    return;
  }
  vm.guest_off = true;
  record(state, EventKind::vm_guest_off, node, id, std::move(stays_off));
}

HistoryEvent& count_failure(ClusterState& state, VmId id, VmState& vm, NodeId node,
                            const Notice& reason, RestartInPlace in_place) {
  const Timers& timers = state.config.cluster.timers;
  const auto policy = resolved(state, vm);
  const RestartPolicy restart = policy ? policy->restart : RestartPolicy{};
  FailureRecord& failures = vm.failures;
  std::erase_if(failures.recent, [&](ClusterTime at) { return state.time - at > restart.window; });
  erase_if(failures.avoid_until, [&](const auto& avoid) { return avoid.second <= state.time; });
  if (failures.recent.empty() && failures.avoid_until.empty()) {
    failures.relocations = 0;
    failures.backoff = 0;
  }
  failures.recent.push_back(state.time);
  failures.reason = reason;

  const auto record_as = [&](const NoticeType<3>& decision) -> HistoryEvent& {
    return record(state, EventKind::vm_failed, node, id,
                  decision(vm.name, node_name(state, node), reason));
  };
  if (failures.recent.size() <= restart.attempts && in_place == RestartInPlace::allow) {
    // The first restart is immediate.
    const Duration delay =
        failures.backoff == 0
            ? Duration(0)
            : backoff(timers.restart_backoff, timers.restart_backoff_max, failures.backoff);
    ++failures.backoff;
    failures.next_try = state.time + delay;
    vm.next_cause = Cause::restart_in_place;
    return record_as(notice::vm_failed_restarting);
  }
  if (failures.relocations < restart.relocations) {
    ++failures.relocations;
    failures.recent.clear();
    failures.avoid_until[node] = state.time + restart.window;
    failures.next_try = state.time;
    vm.next_cause = Cause::relocation;
    return record_as(notice::vm_failed_relocating);
  }
  failures.given_up = true;
  failures.next_try = state.time + timers.failed_retry;
  vm.next_cause = Cause::desired;
  return record_as(notice::vm_failed_too_often);
}

}  // namespace clusterd

#include "clusterd/engine/vm/mirrors/task_records.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/engine/vm/mirrors/transitions.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

constexpr Duration kVerificationRetry = std::chrono::hours(6);
// Guests wait for the verification of a volume that may have been rolled back (M8).
constexpr Duration kAwaitedVerificationRetry = std::chrono::minutes(1);

// Returns when the next verification is due, or nullopt if none is planned.
std::optional<ClusterTime> next_verification(const ClusterState& state, const std::string& name) {
  const Mirror& mirror = state.mirrors.at(name);
  const Duration every = state.config.mirrors.at(name).verify_every;
  if (every == Duration(0)) return mirror.verify_by;
  const ClusterTime scheduled = mirror.verify_from + every;
  return std::min(scheduled, mirror.verify_by.value_or(scheduled));
}

void settle_resync(ClusterState& state, const std::string& name, Mirror& mirror) {
  const auto end = [&](TaskOutcome outcome, const auto& result) {
    if (mirror.resync) report_result(state, *mirror.resync, outcome, {result(name)});
    mirror.resync.reset();
    mirror.resync_bytes = 0;
  };
  if (mirror.phase == MirrorPhase::mirrored) {
    return end(TaskOutcome::succeeded, notice::mirror_became_redundant);
  }
  const CopyObservation* seen = last_observation(state, mirror, mirror.primary);
  if (seen == nullptr || !seen->facts.is_connected() || seen->facts.disk == MirrorDisk::diskless ||
      seen->facts.peer_disk == MirrorDisk::diskless) {
    if (mirror.resync) mirror.is_new = false;
    return end(TaskOutcome::failed, notice::mirror_resync_interrupted);
  }
  if (!seen->facts.is_syncing()) return;
  if (!mirror.resync) mirror.resync = open_task(state, TaskKind::resync, name, mirror.vm);
  mirror.resync_bytes = std::max(mirror.resync_bytes, seen->facts.out_of_sync);
}

void settle_verification(ClusterState& state, const std::string& name, Mirror& mirror) {
  const MirrorVerification open = *mirror.verification;
  const CopyObservation* seen =
      is_redundant(state, mirror) ? last_observation(state, mirror, open.node) : nullptr;
  const bool broken =
      seen == nullptr || (seen->failure && seen->failure->action == MirrorAction::verify);
  if (!broken && (seen->verification != open.task || seen->facts.link == MirrorLink::verifying)) {
    return;
  }
  mirror.verification.reset();
  const auto end = [&](TaskOutcome outcome, EventKind kind, Notice result) {
    report_result(state, open.task, outcome, {result});
    record(state, kind, open.node, mirror.vm, std::move(result));
  };
  if (broken || !seen->facts.verified) {
    mirror.verify_from = state.time;
    const bool is_awaited =
        mirror.mismatch == 0 && std::ranges::any_of(mirror.copies, [](const auto& copy) {
          return copy.second.is_unproven;
        });
    if (next_verification(state, name)) {
      mirror.verify_by = state.time + (is_awaited ? kAwaitedVerificationRetry : kVerificationRetry);
    }
    return end(TaskOutcome::failed, EventKind::storage,
               notice::mirror_verify_interrupted(name, copy_problem(state, name, open.node)));
  }
  mirror.verified_at = mirror.verify_from = state.time;
  mirror.verify_by.reset();
  mirror.needs_comparison = false;
  mirror.mismatch = std::max(mirror.mismatch, seen->facts.out_of_sync);
  if (mirror.mismatch == 0) {
    MirrorTransitions(state, name).forget_difference();
    return end(TaskOutcome::succeeded, EventKind::storage, notice::mirror_copies_identical(name));
  }
  end(TaskOutcome::failed, EventKind::alarm,
      notice::mirror_copies_differ(name, Bytes{mirror.mismatch}));
}

}  // namespace

std::optional<Notice> verification_blocker(const ClusterState& state, const std::string& name) {
  const Mirror& mirror = state.mirrors.at(name);
  if (mirror.verification) return notice::mirror_verify_running(name);
  if (!is_redundant(state, mirror)) return notice::mirror_not_redundant(name);
  if (synced_member(state, mirror.primary) != nullptr) return std::nullopt;
  return notice::mirror_copy_unreported(name, node_name(state, mirror.primary));
}

TaskId begin_verification(ClusterState& state, const std::string& name) {
  Mirror& mirror = state.mirrors.at(name);
  const TaskId task = open_task(state, TaskKind::verify, name, mirror.vm);
  mirror.verification = MirrorVerification{task, mirror.primary};
  mirror.verify_from = state.time;
  record(state, EventKind::storage, mirror.primary, mirror.vm, notice::mirror_verify_started(name));
  demand_durable(state);
  return task;
}

void settle_mirror_tasks(ClusterState& state) {
  bool busy = false;
  std::optional<std::pair<ClusterTime, std::string>> next;
  for (auto& [name, mirror] : state.mirrors) {
    settle_resync(state, name, mirror);
    if (mirror.verification) settle_verification(state, name, mirror);
    busy = busy || mirror.verification || mirror.resync;
    const std::optional<ClusterTime> due = next_verification(state, name);
    if (!due || state.time < *due || (next && next->first <= *due)) continue;
    if (!verification_blocker(state, name)) next.emplace(*due, name);
  }
  if (next && !busy && may_start(state) && !state.shut_down)
    begin_verification(state, next->second);
}

}  // namespace clusterd

#include "clusterd/engine/vm/mirrors/mirror_tasks.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/notices/mirror_status.h"

namespace clusterd {
namespace {

NodeId resync_source(const Mirror& mirror) {
  return is_current(mirror, mirror.primary) ? mirror.primary : peer_of(mirror, mirror.primary);
}

// The task names its source, so that a drain of that node waits for it.
std::optional<TaskObservation> observe_resync(const ClusterState& state, const Task& task) {
  const Mirror* mirror = find_mirror(state, task.subject);
  if (mirror == nullptr || mirror->resync != task.id) return std::nullopt;
  TaskStatus status{TaskActivity::running, "", resync_source(*mirror), 0, mirror->resync_bytes};
  if (const CopyObservation* seen = last_observation(state, *mirror, mirror->primary)) {
    status.done = status.total - std::min(seen->facts.out_of_sync, status.total);
  }
  return TaskObservation{status, kBlockedTaskLimit};
}

std::optional<Notice> cancel_resync(ClusterState&, const Task& task, CancelCause) {
  return notice::mirror_task_needed(task.subject);
}

Notice describe_resync(const ClusterState& state, const Task& task, ClusterTime) {
  const Mirror& mirror = state.mirrors.at(task.subject);
  return notice::mirror_task_resyncing(task.subject,
                                       node_name(state, peer_of(mirror, resync_source(mirror))),
                                       Bytes{task.status->done}, Bytes{task.status->total});
}

// The task names no node, because a drain need not wait for it.
std::optional<TaskObservation> observe_verify(const ClusterState& state, const Task& task) {
  const Mirror* mirror = find_mirror(state, task.subject);
  if (mirror == nullptr || !mirror->verification || mirror->verification->task != task.id) {
    return std::nullopt;
  }
  TaskStatus status;
  if (const CopyObservation* seen = last_observation(state, *mirror, mirror->verification->node)) {
    status.total = seen->facts.size;
    if (seen->verification == task.id) {
      status.activity = TaskActivity::running;
      status.done = status.total - std::min(seen->facts.unverified, status.total);
    }
  }
  return TaskObservation{status, kBlockedTaskLimit};
}

std::optional<Notice> cancel_verify(ClusterState& state, const Task& task, CancelCause) {
  Mirror& mirror = state.mirrors.at(task.subject);
  mirror.verification.reset();
  mirror.verify_from = state.time;  // otherwise the next one could be due at once
  mirror.verify_by.reset();
  report_result(state, task.id, TaskOutcome::cancelled,
                {notice::mirror_task_cancelled(task.subject)});
  return std::nullopt;
}

Notice describe_verify(const ClusterState&, const Task& task, ClusterTime) {
  return notice::mirror_task_verifying(task.subject, Bytes{task.status->done},
                                       Bytes{task.status->total});
}

}  // namespace

const TaskType kResyncTask{observe_resync, cancel_resync, describe_resync};
const TaskType kVerifyTask{observe_verify, cancel_verify, describe_verify};

// Until the copies are connected, the other one may have data that the primary lacks.
bool may_fill_mirror(const ClusterState& state, const std::string& name, NodeId node,
                     std::uint64_t size) {
  const Mirror* mirror = find_mirror(state, name);
  if (mirror == nullptr || mirror->primary != node || !is_promoted(state, *mirror, node) ||
      !is_usable(state, *mirror, node)) {
    return false;
  }
  const MirrorFacts& facts = last_observation(state, *mirror, node)->facts;
  return facts.is_connected() && !facts.suspended && facts.size >= size;
}

}  // namespace clusterd

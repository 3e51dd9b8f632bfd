#include "clusterd/engine/data/sites/operation_tasks.h"

#include <chrono>
#include <utility>

#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

// The transfers have timeouts of their own, and an operation is blocked once one of them has
// failed.
Duration phase_limit(SitePhase phase, bool blocked) {
  switch (phase) {
    case SitePhase::stopping:
    case SitePhase::sending:
      // The VMs are down, and the cancellation starts them again.
      return blocked ? Duration(std::chrono::minutes(30)) : kLongTaskLimit;
    case SitePhase::resyncing:
      // A first copy of a large disk can take days.
      return blocked ? kBlockedTaskLimit : 7 * kLongTaskLimit;
    case SitePhase::handed_over:
    case SitePhase::requesting:
      return blocked ? kBlockedTaskLimit : kLongTaskLimit;
    case SitePhase::activating:
    case SitePhase::starting:
      break;
  }
  return kLongTaskLimit;  // a cancellation would start no VM, but a further attempt may
}

std::optional<TaskObservation> observe_operation(const ClusterState& state, const Task& task) {
  const PlanState* plan = plan_state(state, task.subject);
  if (plan == nullptr || !plan->operation || plan->operation->task != task.id) return {};
  const SitePhase phase = plan->operation->phase;
  const bool blocked = operation_blocker(state, task.subject).has_value();
  const std::size_t total = plan->vms.size();
  return TaskObservation{
      {blocked ? TaskActivity::blocked : TaskActivity::running, std::string(yaml_value(phase)),
       std::nullopt, total - pending_members(state, task.subject).size(), total},
      phase_limit(phase, blocked)};
}

std::optional<Notice> cancel_operation_task(ClusterState& state, const Task& task,
                                            CancelCause cause) {
  const std::string& name = task.subject;
  if (auto blocker = site_command_blocker(state, {name, SiteOpKind::cancel})) return blocker;
  std::optional<Notice> reason;
  if (cause == CancelCause::deadline) {
    reason = notice::plan_timed_out(operation_progress(state, name));
  }
  cancel_operation(state, name, reason);
  return std::nullopt;
}

Notice describe_operation(const ClusterState& state, const Task& task, ClusterTime) {
  return operation_progress(state, task.subject);
}

// Success implies that the VMs run, so it is not reported while the node of one of them is lost.
void complete_operation_reply(const ClusterState& state, const Task& task, ControlReply& reply) {
  const PlanState* plan = plan_state(state, task.subject);
  if (reply.code != ReplyCode::done || plan == nullptr) return;
  for (const auto& [id, member] : plan->vms) {
    if (!state.vms.contains(id)) continue;
    if (auto unconfirmed = unconfirmed_notice(state, state.vms.at(id))) {
      reply = {ReplyCode::unknown, {std::move(*unconfirmed)}};
      return;
    }
  }
}

}  // namespace

const TaskType kPlanOperationTask{observe_operation, cancel_operation_task, describe_operation,
                                  complete_operation_reply, true};

}  // namespace clusterd

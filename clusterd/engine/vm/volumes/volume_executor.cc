#include "clusterd/engine/vm/volumes/volume_executor.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/engine/vm/volumes/surveys.h"
#include "clusterd/engine/vm/volumes/volumes.h"

namespace clusterd {
namespace {

constexpr std::uint32_t kLoggedPercent = 5;  // the step in which progress is logged

const VolumeJob* job_with_attempt(const ClusterState& state, const OpId& op) {
  for (const auto& [id, job] : state.volumes.jobs) {
    if (job.run && job.run->op == op) return &job;
  }
  return nullptr;
}

}  // namespace

void VolumeExecutor::on(const VolumeJobProgressed& event) {
  const auto attempt = attempts_.find(event.op);
  if (attempt != attempts_.end()) attempt->second.percent = event.percent;
}

void VolumeExecutor::on(const VolumeJobEnded& event) {
  const auto attempt = attempts_.find(event.op);
  if (attempt != attempts_.end()) attempt->second.result = event;
}

void VolumeExecutor::reconcile(StepContext& context, bool fenced) {
  const ClusterState& state = context.state();
  for (const auto& [id, job] : state.volumes.jobs) {
    if (fenced || !job.run || job.run->executor != context.self_boot()) continue;
    const OpId& op = job.run->op;
    if (attempts_.contains(op) || context.stopping() || view_blocker(state)) continue;
    if (context.may_execute() && context.may_begin(op)) begin(context, job);
  }
  for (auto next = attempts_.begin(); next != attempts_.end();) {
    auto& [op, attempt] = *next++;
    const VolumeJob* job = job_with_attempt(state, op);
    const bool is_closed = job == nullptr && context.synced();
    if (attempt.result) {
      if (is_closed) {
        attempts_.erase(OpId(op));
      } else if (context.synced()) {
        context.propose(*attempt.result);
      }
    } else if (fenced || is_closed || (job != nullptr && job->cancelled)) {
      if (!std::exchange(attempt.cancelled, true)) context.emit(CancelVolumeJob{op});
    } else if (context.synced() && attempt.percent >= job->run->percent + kLoggedPercent) {
      context.propose(VolumeJobProgressed{op, attempt.percent});
    }
  }
}

void VolumeExecutor::begin(StepContext& context, const VolumeJob& job) {
  const ClusterState& state = context.state();
  const VolumeOrder& order = job.order;
  const OpId& op = job.run->op;
  Attempt& attempt = attempts_[op];
  const auto refuse = [&](const std::string& cause) {
    attempt.result = VolumeJobEnded{op, VolumeOutcome::failed, 0, cause};
  };
  // The job of an outdated state may have ended long ago, and its volume be in use (R4, R10).
  if (!context.begin_once(op) || job.since < state.untrusted_since) {
    return refuse("the cluster has continued from an earlier state");
  }
  // libvirt may have attached the disk since the command.
  SurveyVolumes survey;
  if (order.action == VolumeAction::remove) {
    const auto use = VolumeUsers(state).use_of(order.volume, order.source);
    if (use) return refuse(use->by + " needs the volume");
    survey = last_survey_of(state, job);
  }
  const bool resumed = job.resumed || job.run->incarnation != context.self().incarnation;
  const bool is_new = order.size != 0 || !order.content.is_empty();
  std::optional<CloneSource> source;
  if (order.content.clone && !job.cancelled) {
    source = std::get<CloneSource>(locate_clone(state, *order.content.clone));
  }
  context.emit(RunVolumeJob{.op = op,
                            .order = order,
                            .pool = state.config.storage.at(order.volume.storage),
                            .may_create = is_new && !job.has_existed,
                            .may_exist = order.may_exist || !is_new || job.has_existed || resumed,
                            .only_clean_up = job.cancelled,
                            .source = std::move(source),
                            .has_existed = job.has_existed,
                            .survey = std::move(survey)});
}

}  // namespace clusterd

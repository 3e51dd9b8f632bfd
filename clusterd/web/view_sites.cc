#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "clusterd/notices/task_title.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxReplicaRows = 12;      // of one plan
constexpr std::size_t kMaxPageReplicaRows = 60;  // shared by the plans; each has at least one

Tone replica_condition_tone(ReplicaCondition state) {
  switch (state) {
    case ReplicaCondition::diverged:
    case ReplicaCondition::missing:
    case ReplicaCondition::late:
    case ReplicaCondition::failing:
    case ReplicaCondition::not_ready:
      return Tone::bad;
    case ReplicaCondition::unknown:
    case ReplicaCondition::disconnected:
      return Tone::warn;
    case ReplicaCondition::copying:
    case ReplicaCondition::switching:
      return Tone::busy;
    case ReplicaCondition::ok:
      break;
  }
  return Tone::ok;
}

// A point within the RPO is not enough if it has a flaw, or if no further one can follow.
bool is_ok_with_warning(const ReplicaReport& replica) {
  return replica.state == ReplicaCondition::ok && (replica.reason || replica.check_alarm);
}

Tone replica_tone(const ReplicaReport& replica) {
  return is_ok_with_warning(replica) ? Tone::warn : replica_condition_tone(replica.state);
}

Json replica_view(const ReplicaReport& replica) {
  const bool is_unknown = replica.state == ReplicaCondition::unknown;
  Json reasons = Json::array();
  if (replica.reason) reasons.push_back(notice_view(*replica.reason));
  if (replica.check_alarm) reasons.push_back(notice_view(*replica.check_alarm));
  return {{"name", replica.vm},
          {"state", yaml_value(replica.state)},
          {"label", is_ok_with_warning(replica) ? "at risk" : as_words(yaml_value(replica.state))},
          {"tone", css_class(replica_tone(replica))},
          {"reasons", std::move(reasons)},
          {"age", replica.age  ? format_duration(*replica.age) + " old"
                  : is_unknown ? "unknown"
                               : "none"},
          {"bytes", format_size(replica.bytes)}};
}

// Returns null at the owner.
Json plan_test_view(const RecoveryPlanReport& plan) {
  if (!plan.test_state) return nullptr;
  const BackupStatus state = *plan.test_state;
  const Tone tone = state == BackupStatus::ok                                          ? Tone::ok
                    : state == BackupStatus::overdue || state == BackupStatus::failing ? Tone::bad
                                                                                       : Tone::warn;
  std::string text =
      plan.test_since ? "No earlier test has ended" : "The plan has never been tested";
  if (const auto& last = plan.last_test) {
    text = fmt::format("Last test: {} on {} at {}", yaml_value(last->result.outcome),
                       day_of(last->ended), clock_of(last->ended));
  }
  return {{"state", yaml_value(state)},
          {"tone", css_class(tone)},
          {"text", text},
          {"reason", notice_view(plan.test_reason)}};
}

// Returns null unless the copies of a test may exist.
Json open_plan_test_view(const StatusReport& status, const RecoveryPlanReport& plan) {
  if (!plan.test_since) return nullptr;
  const auto found = std::ranges::find_if(status.tasks, [&](const TaskReport& one) {
    return one.task.kind == TaskKind::plan_test && one.task.subject == plan.name && !one.task.ended;
  });
  const Task* task = found == status.tasks.end() ? nullptr : &found->task;
  const bool kept = task != nullptr && task->status && task->status->activity == TaskActivity::kept;
  const char* text = !status.synced ? "A test was last known to be open"
                     : kept         ? "The copies of a test are kept until its task is cancelled"
                                    : "A test is running";
  return {{"state", kept ? "kept" : "running"},
          {"text", text},
          {"since", day_of(*plan.test_since) + " " + clock_of(*plan.test_since)},
          {"task", task == nullptr ? "" : task->id.str()}};
}

std::string plan_role_text(const StatusReport& status, const RecoveryPlanReport& plan) {
  if (!status.synced) {
    return fmt::format("was last known to {} site {}, with an RPO of {}",
                       plan.owner ? "run here, with its standby at" : "run at", plan.peer,
                       format_duration(plan.rpo));
  }
  return fmt::format("{} site {}, with an RPO of {}",
                     !plan.owner           ? "is on standby here and owned by"
                     : plan.peer_reachable ? "runs here and replicates to"
                                           : "runs here and cannot replicate to the unreachable",
                     plan.peer, format_duration(plan.rpo));
}

Tone recovery_plan_tone(const RecoveryPlanReport& plan) {
  if (plan.blocked_by || plan.reason || plan.instant_alarm || !plan.problems.empty() ||
      !plan.after_start_errors.empty()) {
    return Tone::bad;
  }
  const Tone own = replica_condition_tone(plan.state);
  return std::ranges::any_of(plan.vms, is_ok_with_warning) ? std::min(own, Tone::warn) : own;
}

Json plan_errors_view(const RecoveryPlanReport& plan, const std::string& command) {
  Json errors = Json::array();
  for (const auto* error : {&plan.blocked_by, &plan.reason, &plan.instant_alarm}) {
    if (error->has_value()) errors.push_back(notice_view(*error));
  }
  for (const auto* list : {&plan.problems, &plan.after_start_errors}) {
    for (Json& view : first_notices_view(*list, command)) errors.push_back(std::move(view));
  }
  return errors;
}

Json recovery_plan_view(const StatusReport& status, const RecoveryPlanReport& plan,
                        std::size_t max_rows) {
  const std::string command = "site status " + plan.name;
  Json rows = Json::array();
  for (const ReplicaReport* replica : lowest_ranked(plan.vms, max_rows, replica_tone)) {
    rows.push_back(replica_view(*replica));
  }
  const std::size_t omitted = plan.vms.size() - rows.size();
  Json operation;
  if (const auto& open = plan.operation) {
    operation = {{"kind", yaml_value(open->kind)},
                 {"label", task_title(yaml_value(open->kind))},
                 {"phase", as_words(yaml_value(open->phase))},
                 {"errors", first_notices_view(open->errors, command)}};
  }
  return {{"name", plan.name},
          {"role", plan.owner ? "owner" : "standby"},
          {"peer", plan.peer},
          {"state", yaml_value(plan.state)},
          {"tone", css_class(recovery_plan_tone(plan))},
          {"text", plan_role_text(status, plan)},
          {"operation", std::move(operation)},
          {"plan_errors", plan_errors_view(plan, command)},
          {"open_test", open_plan_test_view(status, plan)},
          {"test", plan_test_view(plan)},
          {"rows", std::move(rows)},
          {"omitted", omitted_text(omitted, "VM", "VMs", command)}};
}

Json peer_site_view(const PeerSiteReport& site) {
  return {{"name", site.name},
          {"tone", css_class(site.reachable                ? Tone::ok
                             : site.is_new || !site.reason ? Tone::warn
                                                           : Tone::bad)},
          {"label", site.reachable ? "is reachable"
                    : site.is_new  ? "is being paired"
                    : !site.reason ? "has an unknown state"
                                   : "is unreachable"},
          {"reason", notice_view(site.reason)},
          {"refused_plans", first_notices_view(site.refused_plans, "site status")}};
}

}  // namespace

Json vm_replica_view(const StatusReport& status, const std::string& name) {
  for (const RecoveryPlanReport& plan : status.disaster_recovery.plans) {
    const auto replica = std::ranges::find(plan.vms, name, &ReplicaReport::vm);
    if (replica == plan.vms.end()) continue;
    Json view = replica_view(*replica);
    view["plan"] = plan.name;
    view["text"] = plan_role_text(status, plan);
    return view;
  }
  return nullptr;
}

Json disaster_recovery_view(const StatusReport& status) {
  const DisasterRecoveryReport& recovery = status.disaster_recovery;
  if (recovery.sites.empty() && recovery.plans.empty()) return nullptr;
  Json sites = Json::array();
  for (const PeerSiteReport& site : recovery.sites) sites.push_back(peer_site_view(site));
  // The plans keep their order, because their buttons must not move while an operator uses them.
  Json plans = Json::array();
  for (const RecoveryPlanReport& plan : recovery.plans) {
    const std::size_t share = kMaxPageReplicaRows / recovery.plans.size();
    plans.push_back(
        recovery_plan_view(status, plan, std::clamp<std::size_t>(share, 1, kMaxReplicaRows)));
  }
  return {{"sites", std::move(sites)}, {"plans", std::move(plans)}};
}

}  // namespace clusterd::web

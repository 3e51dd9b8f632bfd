#include "clusterd/engine/data/plan_tests/apply_site_tests.h"

#include <chrono>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "clusterd/engine/data/test_copies/test_memory.h"
#include "clusterd/notices/site_test.h"

namespace clusterd {
namespace {

std::optional<Notice> begin_site_test(ApplyContext& entry, const SiteTestRequest& request) {
  ClusterState& state = entry.state;
  if (auto blocker = site_test_blocker(state, request.plan, request.point.has_value())) {
    return blocker;
  }
  const NodeBoot host = std::get<NodeBoot>(site_test_host(state, request.plan));
  state.sites.tests[request.plan].open =
      OpenSiteTest{entry.id,   host,          member_of(state, host.node)->incarnation,
                   state.time, request.point, request.keep};
  entry.task = open_task(state, TaskKind::plan_test, request.plan);
  record(state, EventKind::site, host.node, std::nullopt,
         notice::site_test_started(request.plan, node_name(state, host.node)));
  return std::nullopt;
}

TaskOutcome task_outcome(SiteTestOutcome outcome, bool cancelled) {
  switch (outcome) {
    case SiteTestOutcome::passed:
      return TaskOutcome::succeeded;
    case SiteTestOutcome::incomplete:
      return TaskOutcome::incomplete;
    case SiteTestOutcome::failed:
      return TaskOutcome::failed;
    case SiteTestOutcome::aborted:
      break;
  }
  return cancelled ? TaskOutcome::cancelled : TaskOutcome::failed;
}

// The first result of a test counts.
void record_site_test(ClusterState& state, const std::string& plan, SiteTestResult result) {
  SiteTests& tests = state.sites.tests.at(plan);
  const OpenSiteTest& open = *tests.open;
  if (finished_site_test(tests, open.id)) return;
  FinishedSiteTest finished{open.id, open.executor.node, open.since, state.time, std::move(result)};
  const bool failed = finished.result.outcome == SiteTestOutcome::failed && !open.point;
  const Notice described = describe_site_test(plan, finished);
  record(state, failed ? EventKind::alarm : EventKind::site, finished.node, std::nullopt,
         described);
  report_result(state, {open.id}, task_outcome(finished.result.outcome, open.ending), {described});
  tests.uncounted.reset();
  const bool counts = finished.result.outcome != SiteTestOutcome::aborted && !open.point;
  (counts ? tests.last : tests.uncounted) = std::move(finished);
}

void close_site_test(ClusterState& state, const std::string& plan) {
  record_site_test(state, plan, {});
  state.sites.tests.at(plan).open.reset();
}

std::optional<TaskObservation> observe_plan_test(const ClusterState& state, const Task& task) {
  // The copies get this long to boot and to be removed, in addition to the timeout of their checks.
  constexpr Duration kAllowance = std::chrono::minutes(30);
  const OpenSiteTest* open = open_site_test(state, task.subject);
  if (open == nullptr || open->id != task.id.entry) return std::nullopt;
  TaskObservation seen{{TaskActivity::running, task.result ? "finishing" : "testing",
                        open->executor.node, open->vms_done, task.status ? task.status->total : 0},
                       kAllowance};
  if (open->ending) {
    seen.status.activity = TaskActivity::cancelling;
  } else if (task.result && open->keep) {
    seen.status.activity = TaskActivity::kept;
    seen.status.phase.clear();
    seen.limit.reset();
  } else {
    if (!task.status) seen.status.total = vms_under_test(state, task.subject).size();
    *seen.limit += state.config.recovery_plans.at(task.subject).test_timeout;
  }
  return seen;
}

std::optional<Notice> cancel_plan_test(ClusterState& state, const Task& task, CancelCause) {
  state.sites.tests.at(task.subject).open->ending = true;
  return std::nullopt;
}

const FinishedSiteTest* result_of_plan_test(const ClusterState& state, const Task& task) {
  const SiteTests* tests = site_tests(state, task.subject);
  return tests != nullptr ? finished_site_test(*tests, task.id.entry) : nullptr;
}

Notice describe_plan_test(const ClusterState& state, const Task& task, ClusterTime) {
  const TaskStatus& status = *task.status;
  if (status.activity == TaskActivity::kept) {
    const FinishedSiteTest& test = *result_of_plan_test(state, task);
    return notice::site_test_kept(task.subject, node_name(state, test.node), test.result.network);
  }
  if (task.result || status.activity == TaskActivity::cancelling) {
    return notice::site_test_ending(task.subject);
  }
  return notice::site_test_progress(task.subject, status.done, status.total);
}

// The payload is the encoding of the FinishedSiteTest, unless a later test has replaced that.
void complete_plan_test_reply(const ClusterState& state, const Task& task, ControlReply& reply) {
  if (!task.ended) reply.notices.push_back(describe_plan_test(state, task, state.time));
  const FinishedSiteTest* finished = result_of_plan_test(state, task);
  reply.payload = finished != nullptr ? to_bytes(*finished) : std::string();
}

}  // namespace

const TaskType kPlanTestTask{observe_plan_test, cancel_plan_test, describe_plan_test,
                             complete_plan_test_reply, true};

std::optional<Notice> on(ApplyContext& entry, const SiteTestCommand& body) {
  ClusterState& state = entry.state;
  const SiteTestRequest& request = body.request;
  if (!state.sites.plans.contains(request.plan))
    return notice::site_test_unknown_plan(request.plan);
  const OpenSiteTest* open = open_site_test(state, request.plan);
  if (request.end) {
    if (open == nullptr) {
      entry.note = notice::site_test_none_open(request.plan);
      return std::nullopt;
    }
    state.sites.tests.at(request.plan).open->ending = true;
    entry.task = TaskId{open->id};
    return std::nullopt;
  }
  const bool attaches = open != nullptr && !open->ending && open->point == request.point &&
                        open->keep == request.keep;
  if (!attaches) return begin_site_test(entry, request);
  entry.task = TaskId{open->id};
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const StartSiteTest& body) {
  const auto next = next_site_test(entry.state, body.plan);
  if (!next || *next > entry.state.time) return notice::site_test_not_due(body.plan);
  return begin_site_test(entry, {body.plan});
}

std::optional<Notice> on(ApplyContext& entry, const ReportSiteTest& body) {
  ClusterState& state = entry.state;
  const OpenSiteTest* open = open_site_test(state, body.plan);
  if (open == nullptr || open->id != body.test || sending_member(entry) != open->executor) {
    return notice::site_test_stale(body.plan);
  }
  state.sites.tests.at(body.plan).open->vms_done = body.progress.vms_done;
  if (body.progress.result) record_site_test(state, body.plan, *body.progress.result);
  if (body.progress.ended) close_site_test(state, body.plan);
  return std::nullopt;
}

void settle_site_tests(ClusterState& state) {
  for (auto& [plan, tests] : state.sites.tests) {
    if (!tests.open) continue;
    // The copies end with their daemon. They are isolated, so nothing has to wait for evidence.
    const Member* member = member_of(state, tests.open->executor.node);
    if (member == nullptr || member->incarnation != tests.open->incarnation) {
      close_site_test(state, plan);
      continue;
    }
    const auto host = site_test_host(state, plan);
    const auto* boot = std::get_if<NodeBoot>(&host);
    if (boot == nullptr || *boot != tests.open->executor) tests.open->ending = true;
  }
  std::erase_if(state.sites.tests, [&](const auto& entry) {
    return !entry.second.open && !state.sites.plans.contains(entry.first);
  });
}

}  // namespace clusterd

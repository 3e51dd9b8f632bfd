#include "clusterd/engine/data/plan_tests/apply_site_tests.h"

#include <utility>

#include "clusterd/engine/data/plan_tests/site_tests.h"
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
  record(state, EventKind::site, host.node, std::nullopt,
         notice::site_test_started(request.plan, node_name(state, host.node)));
  return std::nullopt;
}

// The first result of a test counts.
void record_site_test(ClusterState& state, const std::string& plan, SiteTestResult result) {
  SiteTests& tests = state.sites.tests.at(plan);
  const OpenSiteTest& open = *tests.open;
  if (finished_site_test(tests, open.id)) return;
  FinishedSiteTest finished{open.id, open.executor.node, open.since, state.time, std::move(result)};
  const bool failed = finished.result.outcome == SiteTestOutcome::failed && !open.point;
  record(state, failed ? EventKind::alarm : EventKind::site, finished.node, std::nullopt,
         describe_site_test(plan, finished));
  tests.uncounted.reset();
  const bool counts = finished.result.outcome != SiteTestOutcome::aborted && !open.point;
  (counts ? tests.last : tests.uncounted) = std::move(finished);
}

void close_site_test(ClusterState& state, const std::string& plan) {
  record_site_test(state, plan, {});
  state.sites.tests.at(plan).open.reset();
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const SiteTestCommand& body) {
  ClusterState& state = entry.state;
  const SiteTestRequest& request = body.request;
  if (!state.sites.plans.contains(request.plan))
    return notice::site_test_unknown_plan(request.plan);
  const OpenSiteTest* open = open_site_test(state, request.plan);
  if (request.end) {
    if (open != nullptr) state.sites.tests.at(request.plan).open->ending = true;
    return std::nullopt;
  }
  const bool attaches = open != nullptr && !open->ending && open->point == request.point &&
                        open->keep == request.keep;
  return attaches ? std::nullopt : begin_site_test(entry, request);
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

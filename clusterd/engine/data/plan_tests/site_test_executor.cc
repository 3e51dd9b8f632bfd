#include "clusterd/engine/data/plan_tests/site_test_executor.h"

#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "clusterd/engine/data/sites/shared_instant.h"
#include "clusterd/engine/data/test_copies/test_memory.h"
#include "clusterd/engine/kernel/queries.h"

namespace clusterd {
namespace {

// Returns the plan's open test if the log assigns it to this daemon, and otherwise nullptr.
const OpenSiteTest* own_site_test(const StepContext& context, const std::string& plan) {
  const OpenSiteTest* open = open_site_test(context.state(), plan);
  const bool own = open != nullptr && open->executor == context.self_boot() &&
                   open->incarnation == context.self().incarnation;
  return own ? open : nullptr;
}

bool must_end_site_test(const StepContext& context, const std::string& plan, const OpId& id) {
  const OpenSiteTest* open = own_site_test(context, plan);
  if (open == nullptr || open->id != id || open->ending) return true;
  if (!context.quorate() || context.lease_expired() || context.stopping()) return true;
  return copies_must_yield(context);
}

}  // namespace

void SiteTestExecutor::on(StepContext&, const SiteTestProgressed& event) {
  for (auto& [plan, local] : tests_) {
    if (local.id == event.test) local.progress = event.progress;
  }
}

void SiteTestExecutor::reconcile(StepContext& context,
                                 const std::map<VmId, VmReplication>& observed) {
  std::erase_if(tests_, [&](const auto& entry) {
    const OpenSiteTest* open = own_site_test(context, entry.first);
    return entry.second.progress.ended && (open == nullptr || open->id != entry.second.id);
  });
  for (const auto& [plan, tests] : context.state().sites.tests) {
    const OpenSiteTest* open = own_site_test(context, plan);
    if (open == nullptr || tests_.contains(plan)) continue;
    begin(context, plan, *open, shared_instant(context.state(), plan, observed));
  }
  for (auto& [plan, local] : tests_) supervise(context, plan, local);
  if (tests_.empty() && context.may_execute() && !context.stopping()) schedule(context);
}

void SiteTestExecutor::begin(StepContext& context, const std::string& plan,
                             const OpenSiteTest& open, std::optional<ClusterTime> instant) {
  const bool declines = must_end_site_test(context, plan, open.id);
  if (!declines && !(context.may_execute() && context.may_begin(open.id))) return;
  LocalTest& local = tests_[plan] = {open.id};
  local.progress.ended = declines || !context.begin_once(open.id);
  if (local.progress.ended) return;
  RunSiteTest request = site_test_request(context.state(), plan);
  if (!request.point) request.point = instant;  // as in a failover
  context.emit(std::move(request));
}

void SiteTestExecutor::supervise(StepContext& context, const std::string& plan, LocalTest& local) {
  const SiteTestProgress& progress = local.progress;
  if (!progress.ended && !local.ending && must_end_site_test(context, plan, local.id)) {
    local.ending = true;
    context.emit(EndSiteTest{local.id});
  }
  const OpenSiteTest* open = own_site_test(context, plan);
  if (open == nullptr || open->id != local.id || !context.follows_log()) return;
  const bool has_result = finished_site_test(*site_tests(context.state(), plan), local.id);
  if (progress.ended || (progress.result && !has_result) || progress.vms_done != open->vms_done) {
    context.propose(ReportSiteTest{plan, local.id, progress});
  }
}

// A node runs one scheduled test at a time, the most overdue one first.
void SiteTestExecutor::schedule(StepContext& context) {
  const ClusterState& state = context.state();
  std::optional<std::pair<ClusterTime, std::string>> first;
  for (const auto& [plan, record] : state.sites.plans) {
    if (record.receiving_node != context.self_boot()) continue;
    if (open_site_test(state, plan)) return;
    const auto next = next_site_test(state, plan);
    if (!next) continue;
    if (*next > context.cluster_now()) {
      context.wake_at(*next);
    } else if ((!first || *next < first->first) && !site_test_blocker(state, plan, false)) {
      first.emplace(*next, plan);
    }
  }
  if (first) context.propose(StartSiteTest{first->second});
}

}  // namespace clusterd

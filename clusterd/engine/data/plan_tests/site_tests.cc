#include "clusterd/engine/data/plan_tests/site_tests.h"

#include <algorithm>
#include <set>
#include <vector>

#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/data/test_copies/test_memory.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/site_test.h"

namespace clusterd {
namespace {

constexpr Duration kLongestPauseAfterAbort = std::chrono::hours(1);

VmToTest vm_to_test(const ClusterState& state, const RecoveryPlan& plan, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  const VmDeclaration& declaration = *vm_declaration(state, vm);
  VmToTest tested{id, vm.name, state.config.domain_xml.at(declaration.domain.xml).text()};
  if (const HealthPolicy* health = health_policy(state, vm)) tested.health = *health;
  if (const auto command = plan.after_start.find(vm.name); command != plan.after_start.end()) {
    tested.after_start = command->second;
    tested.after_start.push_back(state.name);
  }
  if (const auto* first = effective_value(state.config, declaration, &VmPolicy::start_after)) {
    tested.start_after.assign(first->begin(), first->end());
  }
  return tested;
}

}  // namespace

const SiteTests* site_tests(const ClusterState& state, const std::string& plan) {
  const auto found = state.sites.tests.find(plan);
  return found == state.sites.tests.end() ? nullptr : &found->second;
}

const OpenSiteTest* open_site_test(const ClusterState& state, const std::string& plan) {
  const SiteTests* tests = site_tests(state, plan);
  return tests != nullptr && tests->open ? &*tests->open : nullptr;
}

const FinishedSiteTest* finished_site_test(const SiteTests& tests, const OpId& id) {
  if (tests.last && tests.last->id == id) return &*tests.last;
  return tests.uncounted && tests.uncounted->id == id ? &*tests.uncounted : nullptr;
}

std::optional<ClusterTime> site_test_due(const ClusterState& state, const std::string& plan) {
  const auto declared = state.config.recovery_plans.find(plan);
  const auto record = state.sites.plans.find(plan);
  if (declared == state.config.recovery_plans.end() || record == state.sites.plans.end() ||
      declared->second.test_every == Duration(0) || record->second.is_owner()) {
    return std::nullopt;
  }
  const SiteTests* tests = site_tests(state, plan);
  ClusterTime due;
  if (tests != nullptr && tests->last) due = tests->last->ended + declared->second.test_every;
  // No test was possible before the disks became a replica.
  const auto& vms = record->second.vms;
  const auto first = std::min_element(vms.begin(), vms.end(), [](const auto& a, const auto& b) {
    return a.second.since < b.second.since;
  });
  return first == vms.end() ? std::nullopt : std::optional(std::max(due, first->second.since));
}

std::optional<ClusterTime> next_site_test(const ClusterState& state, const std::string& plan) {
  const auto due = site_test_due(state, plan);
  if (!due || state.shut_down || !state.is_armed() || open_site_test(state, plan)) return {};
  const SiteTests* tests = site_tests(state, plan);
  if (tests == nullptr || !tests->uncounted) return due;
  const Duration every = state.config.recovery_plans.at(plan).test_every;
  return std::max(*due, tests->uncounted->ended + std::min(every, kLongestPauseAfterAbort));
}

std::variant<NodeBoot, Notice> site_test_host(const ClusterState& state, const std::string& plan) {
  const auto found = state.sites.plans.find(plan);
  if (found == state.sites.plans.end() || !state.config.recovery_plans.contains(plan)) {
    return notice::site_test_unknown_plan(plan);
  }
  const PlanState& record = found->second;
  if (record.is_owner()) return notice::site_test_at_owner(plan, record.site);
  if (record.operation) {
    return notice::site_test_during_operation(plan, yaml_value(record.operation->kind));
  }
  if (auto notice = shutdown_notice(state)) return *notice;
  const auto& host = record.receiving_node;
  if (!host || !in_view(state, *host)) return notice::site_test_no_node(plan);
  for (const auto& [id, member] : record.vms) {
    if (auto blocker = replica_blocker(state, record, id)) return *blocker;
  }
  return *host;
}

std::optional<Notice> site_test_blocker(const ClusterState& state, const std::string& plan,
                                        bool has_point) {
  const auto host = site_test_host(state, plan);
  if (const auto* reason = std::get_if<Notice>(&host)) return *reason;
  if (auto blocker = view_blocker(state)) return blocker;
  if (open_site_test(state, plan)) return notice::site_test_open(plan);
  if (has_point && !state.config.recovery_plans.at(plan).storage_adapter.empty()) {
    return notice::site_test_no_history(plan);
  }
  const std::vector<VmId> vms = vms_under_test(state, plan);
  if (vms.empty()) return notice::site_test_no_vms(plan);
  std::vector<std::string> lacking;
  for (const VmId& id : vms) {
    const PlanMember& member = state.sites.plans.at(plan).vms.at(id);
    if (!is_replica(member.disks) || !member.has_point) lacking.push_back(state.vms.at(id).name);
  }
  if (!lacking.empty()) return notice::site_test_no_point(plan, lacking);
  const NodeId node = std::get<NodeBoot>(host).node;
  const std::uint64_t needed = memory_of_plan_test(state, plan);
  const std::uint64_t free = memory_for_new_copies(state, node);
  if (needed <= free) return std::nullopt;
  return notice::site_test_no_memory(plan, node_name(state, node), Bytes{needed}, Bytes{free});
}

RunSiteTest site_test_request(const ClusterState& state, const std::string& plan) {
  const OpenSiteTest& open = *open_site_test(state, plan);
  const RecoveryPlan& declared = state.config.recovery_plans.at(plan);
  RunSiteTest request{open.id,    plan,      declared.storage_adapter,
                      open.point, open.keep, declared.test_timeout};
  std::set<std::string> names;
  for (const VmId& id : vms_under_test(state, plan)) {
    names.insert(request.vms.emplace_back(vm_to_test(state, declared, id)).name);
  }
  for (VmToTest& vm : request.vms) {
    std::erase_if(vm.start_after, [&](const std::string& name) { return !names.contains(name); });
  }
  return request;
}

Notice describe_site_test(const std::string& plan, const FinishedSiteTest& test) {
  const std::string& detail = test.result.detail;
  switch (test.result.outcome) {
    case SiteTestOutcome::passed:
      return notice::site_test_passed(plan, test.ended - test.started);
    case SiteTestOutcome::incomplete:
      return notice::site_test_incomplete(plan, detail);
    case SiteTestOutcome::failed:
      return notice::site_test_failed(plan, detail);
    case SiteTestOutcome::aborted:
      break;
  }
  return notice::site_test_aborted(plan, detail);
}

ControlReply preview_site_test(const ClusterState& state, const SiteTestRequest& request) {
  const std::string& plan = request.plan;
  if (auto blocker = site_test_blocker(state, plan, request.point.has_value())) {
    return {ReplyCode::rejected, {std::move(*blocker)}};
  }
  std::vector<std::string> names;
  for (const VmId& id : vms_under_test(state, plan)) names.push_back(state.vms.at(id).name);
  const NodeId node = std::get<NodeBoot>(site_test_host(state, plan)).node;
  return {ReplyCode::done, {notice::site_test_possible(plan, node_name(state, node), names)}};
}

}  // namespace clusterd

#include "tests/sim/would_work_checker.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/whatif/site_forecast.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/site_operations.h"
#include "tests/sim/describe.h"
#include "tests/sim/site_pair.h"

namespace clusterd::sim {
namespace {

// Without a fault, no activation is retried and no operation on a VM is open for this long.
constexpr Duration kFailoverStepLimit = std::chrono::minutes(2);
constexpr Duration kWholeFailoverLimit = kSiteStartTimeout + 2 * kFailoverStepLimit;

// Returns a digest of what a failover depends on. Only a fault or another command changes it, or
// the promotion of a mirror.
Digest failover_circumstances(const ClusterState& state, const std::string& name) {
  Hasher hasher;
  const auto add = [&](const auto&... values) { (write(hasher, values), ...); };
  add(state.position.epoch, state.view, state.config.version, state.is_armed(), state.shut_down,
      state.is_accepted(), state.mirrors);
  for (const auto& [id, node] : state.nodes) {
    add(node.facts, node.loss.has_value(), node.maintenance, node.conditions,
        node.settle_until > state.time);
  }
  for (const auto& [id, vm] : state.vms) add(vm.commanded, vm.hold.has_value(), vm.awaiting);
  for (const auto& [other, plan] : state.sites.plans) {
    if (other != name) add(plan.generation);
  }
  return hasher.digest();
}

// Returns whether a check that has failed has predicted something else than this failover. It
// assumes that all plans are failed over and that the other VMs keep their capacity.
bool predicts_other_failover(const std::vector<Notice>& findings, const ClusterState& state,
                             const PlanState& plan) {
  if (findings.front() == notice::plan_check_unknown || !plan.receiving_node) return true;
  const auto is_unplaced = [](const Notice& one) { return one == notice::plan_vm_unplaced; };
  return state.vms.size() > plan.vms.size() && std::ranges::any_of(findings, is_unplaced);
}

bool lacks_true_confirmation(const Notice& reason) {
  return reason.contains(notice::site_confirmation_void) ||
         reason.contains(notice::site_down_unconfirmed);
}

}  // namespace

bool has_left_vm_off(const SimSite& site, const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  return !plan.home && std::ranges::any_of(plan.vms, [&](const auto& member) {
    if (!state.vms.contains(member.first)) return false;
    const VmState& vm = state.vms.at(member.first);
    return vm.declared == DesiredState::running && vm.commanded && vm.commanded != vm.declared &&
           site.cluster().env().world.active_on(member.first).empty();
  });
}

void WouldWorkChecker::follow(const SimNode& via, const SiteCommand& request, ClientId client,
                              std::vector<Notice> findings) {
  const ClusterState& state = via.state();
  const PlanState& plan = state.sites.plans.at(request.plan);
  Failover failover{request.plan,       &via, via.process(), client, site_.cluster().now(),
                    std::move(findings)};
  failover.circumstances = failover_circumstances(state, request.plan);
  if (plan.last) failover.earlier = plan.last->id;
  failover.chooses_point = request.point.has_value() || request.newest;
  failover.excused = failover.chooses_point || has_fault(failover, state) ||
                     (failover.findings.front() != notice::plan_check_passed &&
                      predicts_other_failover(failover.findings, state, plan));
  // The orders for one plan share the operation of the first that takes effect.
  for (Failover& other : open_) {
    if (other.plan != failover.plan) continue;
    other.excused = other.excused || failover.chooses_point;
    failover.excused = failover.excused || other.chooses_point;
  }
  open_.push_back(std::move(failover));
  examine_later();
}

void WouldWorkChecker::examine_later() {
  if (open_.empty() || std::exchange(is_scheduled_, true)) return;
  site_.cluster().env().queue.after(std::chrono::seconds(1), [this] {
    is_scheduled_ = false;
    examine();
    examine_later();
  });
}

void WouldWorkChecker::examine() {
  for (Failover& failover : std::exchange(open_, {})) {
    if (!conclude(failover)) open_.push_back(std::move(failover));
  }
}

// These faults may begin or end before the cluster knows, so they need not change its state.
bool WouldWorkChecker::has_fault(const Failover& failover, const ClusterState& state) const {
  SimCluster& cluster = site_.cluster();
  if (cluster.active_nodes().size() != cluster.options().nodes || site_.faults().task_fails != 0 ||
      site_.faults().adapter_slow != 0 || !site_.were_obstacles_known(failover.ordered) ||
      state.untrusted_since != ClusterTime{}) {
    return true;
  }
  for (const auto& [id, node] : state.nodes) {
    const auto is_lost = [](const auto& storage) { return storage.second.lost; };
    if (std::ranges::any_of(node.storages, is_lost)) return true;
    if (cluster.env().need_faults.contains({id, NeedKind::directory})) return true;
  }
  for (const auto& [id, vm] : state.vms) {
    // An activation clears the failures of the VM's earlier runs.
    const bool has_failed = vm.restraints.plan == PlanGate::open &&
                            (vm.failures.reason.has_value() || vm.failures.starts.since);
    const bool hangs = vm.operation && state.time - vm.operation->since > kFailoverStepLimit;
    if (has_failed || hangs || vm.disks.restore || !vm.readiness.unready.empty()) return true;
  }
  return false;
}

// The order waits for the silence of the other site (P5). The check is repeated meanwhile, because
// a delta that is in progress can still change its result.
WouldWorkChecker::Progress WouldWorkChecker::await_claim(Failover& failover) const {
  const SimNode& via = *failover.via;
  const bool has_daemon = via.process() == failover.process;
  if (!failover.excused && has_daemon) {
    const PlanCheck check =
        check_plan(via.state(), failover.plan, via.local().replication, via.cluster_time());
    failover.excused = check.findings.front() != failover.findings.front();
  }
  const ControlReply* reply = site_.cluster().reply_to(failover.client);
  if (reply == nullptr) return has_daemon ? Progress::open : Progress::overtaken;
  if (reply->code != ReplyCode::rejected) return Progress::overtaken;
  return std::ranges::any_of(reply->notices, lacks_true_confirmation) ? Progress::unconfirmed
                                                                      : Progress::failed;
}

WouldWorkChecker::Progress WouldWorkChecker::await_end(Failover& failover,
                                                       const ClusterState& state) const {
  const PlanState& plan = state.sites.plans.at(failover.plan);
  if (plan.operation && plan.operation->kind == SiteOpKind::failover) {
    const bool may_retry = failover.findings.front() == notice::plan_check_passed &&
                           site_.cluster().now() < failover.ordered + kFailoverStepLimit;
    return plan.operation->errors.empty() || may_retry ? Progress::open : Progress::failed;
  }
  const auto& last = plan.last;
  if (!last || last->kind != SiteOpKind::failover || last->id == failover.earlier) {
    return Progress::overtaken;
  }
  if (last->failure) {
    const bool has_run_its_course = *last->failure == notice::plan_vms_not_started ||
                                    *last->failure == notice::plan_vms_not_recovered;
    return has_run_its_course ? Progress::failed : Progress::overtaken;
  }
  if (has_left_vm_off(site_, state, failover.plan)) return Progress::failed;
  // Nothing keeps a failover from working if it has no VM to start.
  const auto runs = [&](const auto& member) {
    return !site_.cluster().env().world.active_on(member.first).empty();
  };
  if (std::ranges::none_of(plan.vms, runs)) failover.excused = true;
  return Progress::worked;
}

bool WouldWorkChecker::conclude(Failover& failover) {
  SimCluster& cluster = site_.cluster();
  Progress progress = Progress::open;
  const PlanState* plan = plan_at(site_, failover.plan);
  if (plan == nullptr) {
    failover.excused = true;
  } else {
    const ClusterState& state = cluster.authority()->state();
    failover.excused = failover.excused || has_fault(failover, state) ||
                       failover_circumstances(state, failover.plan) != failover.circumstances;
    progress = plan->is_owner() ? await_end(failover, state) : await_claim(failover);
  }
  if (progress == Progress::open && cluster.now() < failover.ordered + kWholeFailoverLimit) {
    return false;
  }
  if (progress == Progress::unconfirmed) return true;
  const bool worked = progress == Progress::worked;
  const bool passed = failover.findings.front() == notice::plan_check_passed;
  const bool has_result = plan != nullptr && progress != Progress::overtaken;
  if (has_result && worked == passed) {
    ++(worked ? counts_.worked : counts_.failed);
  } else if (!has_result || failover.excused) {
    ++counts_.excused;
  } else if (!cluster.violated()) {
    const ControlReply check{passed ? ReplyCode::done : ReplyCode::rejected, failover.findings};
    cluster.checkers().fail(
        "V12", fmt::format("site check of {} was {}, but its failover has {}, although no fault "
                           "or command has intervened",
                           failover.plan, describe_reply(check), worked ? "worked" : "not worked"));
  }
  return true;
}

}  // namespace clusterd::sim

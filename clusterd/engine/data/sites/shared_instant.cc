#include "clusterd/engine/data/sites/shared_instant.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

bool declares_instants(const ClusterState& state, const std::string& plan) {
  const auto declared = state.config.recovery_plans.find(plan);
  return declared != state.config.recovery_plans.end() && state.sites.plans.contains(plan) &&
         declared->second.instant_every > Duration(0);
}

bool is_recoverable(const PlanVm* standby) {
  return standby != nullptr && is_replica(standby->disks) && standby->has_point;
}

}  // namespace

// Two instants in a row may be missed, as during a migration.
Duration oldest_instant_age(const RecoveryPlan& plan) {
  return 3 * plan.instant_every + plan.rpo;
}

std::optional<ClusterTime> shared_instant(const ClusterState& state, const std::string& name,
                                          const std::map<VmId, VmReplication>& observed) {
  if (!declares_instants(state, name)) return std::nullopt;
  const PlanState& plan = state.sites.plans.at(name);
  std::optional<std::set<ClusterTime>> shared;
  for (const auto& [id, member] : plan.vms) {
    const PlanVm* standby = plan.is_owner() ? peer_member(peer_view(state, name), id) : &member;
    if (!is_recoverable(standby)) continue;
    const auto found = observed.find(id);
    if (found == observed.end()) return std::nullopt;
    const std::set<ClusterTime>& own = found->second.instants;
    if (!shared) shared = own;
    std::erase_if(*shared, [&](ClusterTime instant) { return !own.contains(instant); });
  }
  if (!shared || shared->empty()) return std::nullopt;
  return *shared->rbegin();
}

std::set<VmId> recoverable_vms(const ClusterState& state, const std::string& name) {
  std::set<VmId> vms;
  const auto plan = state.sites.plans.find(name);
  if (plan == state.sites.plans.end() || plan->second.is_owner()) return vms;
  for (const auto& [id, member] : plan->second.vms) {
    if (is_recoverable(&member)) vms.insert(id);
  }
  return vms;
}

std::variant<SiteCommand, Notice> with_default_point(
    const ClusterState& state, SiteCommand request, const std::map<VmId, VmReplication>& observed) {
  if (request.kind != SiteOpKind::failover || request.point || request.newest ||
      !declares_instants(state, request.plan)) {
    return request;
  }
  const PlanState& plan = state.sites.plans.at(request.plan);
  if (plan.is_owner() && plan.operation) {
    // A repeated command recovers the remaining VMs from the instant of the others.
    request.point = plan.operation->point;
    return request;
  }
  if (plan.is_owner()) {
    // After a cancelled failover, only the operator knows the point of the other VMs.
    const auto awaits_recovery = [](const auto& vm) { return is_recoverable(&vm.second); };
    if (std::ranges::none_of(plan.vms, awaits_recovery)) return request;
  } else if (const auto instant = shared_instant(state, request.plan, observed)) {
    // An instant that one VM has held back must not silently cost the others far more data.
    const Duration limit = oldest_instant_age(state.config.recovery_plans.at(request.plan));
    const auto is_far_ahead = [&](const auto& vm) {
      const auto found = observed.find(vm.first);
      return found != observed.end() && found->second.newest > *instant + limit;
    };
    request.point = instant;
    if (std::ranges::none_of(plan.vms, is_far_ahead)) return request;
  }
  return site_command_blocker(state, request).value_or(notice::plan_has_no_instant(request.plan));
}

}  // namespace clusterd

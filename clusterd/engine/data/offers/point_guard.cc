#include "clusterd/engine/data/offers/point_guard.h"

#include <algorithm>
#include <map>

#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/notices/point_guard.h"

namespace clusterd {
namespace {

// An operator can correct a VM's definition after a failover, but can neither recover a disk that
// the failover has left out, nor change the plan.
std::optional<Notice> destructive_change(const ClusterState& state, const StandbyPlan& offer) {
  const RecoveryPlan& before = state.config.recovery_plans.at(offer.name);
  const RecoveryPlan& after = offer.declarations.recovery_plans.at(offer.name);
  if (!after.storage_adapter.empty()) return notice::guarded_adapter();
  std::map<VmId, std::string> offered;
  for (const auto& [name, vm] : offer.declarations.vms) offered[vm.domain.uuid] = name;
  for (const std::string& name : before.vms) {
    const DomainFacts& domain = state.config.vms.at(name).domain;
    if (!state.sites.plans.at(offer.name).vms.at(domain.uuid).has_point) continue;
    const auto next = offered.find(domain.uuid);
    if (next == offered.end()) return notice::guarded_vm(name);
    const DomainFacts& offered_domain = offer.declarations.vms.at(next->second).domain;
    const Devices& devices = offered_domain.devices;
    for (const auto& [key, device] : domain.devices) {
      if (device.writes.empty() || (devices.contains(key) && !devices.at(key).writes.empty())) {
        continue;
      }
      if (writes_disk(offered_domain.signatures, device.writes)) continue;  // under another target
      return notice::guarded_device(name, key);
    }
    const auto command = after.after_start.find(next->second);
    if (command != after.after_start.end() &&
        (!before.after_start.contains(name) || before.after_start.at(name) != command->second)) {
      return notice::guarded_command(name);
    }
  }
  return std::nullopt;
}

// An owner also has such points, until a failover has recovered all of its VMs.
bool has_guarded_points(const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  const auto site = state.config.sites.find(plan.site);
  if (site == state.config.sites.end() || !forbids_point_loss(site->second, name)) return false;
  const auto declared = state.config.recovery_plans.find(name);
  if (declared == state.config.recovery_plans.end() || !declared->second.storage_adapter.empty()) {
    return false;
  }
  if (plan.operation && plan.operation->kind == SiteOpKind::failback) return false;
  return std::ranges::any_of(plan.vms, [](const auto& vm) { return vm.second.has_point; });
}

}  // namespace

bool guards_points(const ClusterState& state, const std::string& name) {
  return !state.sites.plans.at(name).is_owner() && has_guarded_points(state, name);
}

bool refuses_handover(const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  const PlanView* view = peer_view(state, name);
  // A cleared owner only adopts the generation, and activates no point.
  return view != nullptr && view->generation > plan.generation && !view->is_owner() &&
         !plan.cleared && has_guarded_points(state, name);
}

std::optional<Notice> refused_request(const ClusterState& state, const std::string& name) {
  const std::string& site = state.sites.plans.at(name).site;
  if (refuses_handover(state, name)) {
    return notice::plan_points_guarded(name, site, notice::guarded_handover());
  }
  const PlanView* view = peer_view(state, name);
  if (view == nullptr || !view->withdrawn || !guards_points(state, name)) return std::nullopt;
  return notice::plan_points_guarded(name, site, notice::guarded_withdrawal());
}

std::optional<Notice> offer_point_loss(const ClusterState& state, const StandbyPlan& offer) {
  const PlanState* plan = plan_state(state, offer.name);
  if (plan == nullptr || !guards_points(state, offer.name)) return std::nullopt;
  const auto change = destructive_change(state, offer);
  if (!change) return std::nullopt;
  return notice::plan_points_guarded(offer.name, plan->site, *change);
}

}  // namespace clusterd

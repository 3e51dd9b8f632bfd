#include "clusterd/model/config/standby_policy.h"

#include <algorithm>
#include <iterator>

#include "clusterd/model/config/foreign_policy.h"

namespace clusterd {
namespace {

using NameSet = std::set<std::string>;

NameSet within_plan(const NameSet& names, const RecoveryPlan& plan) {
  NameSet kept;
  std::ranges::set_intersection(names, plan.vms, std::inserter(kept, kept.end()));
  return kept;
}

PlacementRules standby_placement(const PlacementRules& offered, const RecoveryPlan& plan) {
  PlacementRules rules;
  rules.affinity = within_plan(offered.affinity, plan);
  rules.prefer.affinity = within_plan(offered.prefer.affinity, plan);
  // A recovery site may have a single host, where a hard rule would keep a VM down.
  rules.prefer.anti_affinity = within_plan(offered.anti_affinity, plan);
  rules.prefer.anti_affinity.merge(within_plan(offered.prefer.anti_affinity, plan));
  return rules;
}

}  // namespace

VmPolicy standby_policy(const VmPolicy& offered, const RecoveryPlan& plan, NameSet& omitted) {
  VmPolicy policy = filter_policy(offered);
  // These settings refer to the nodes, groups, repositories and addresses of the other site.
  policy.requires_.reset();
  policy.failback.reset();
  policy.rto.reset();
  policy.group.reset();
  policy.backup.reset();
  policy.description.reset();
  policy.labels.reset();
  if (policy.health) policy.health->networks.clear();
  if (policy.start_after) policy.start_after = within_plan(*policy.start_after, plan);
  if (policy.placement) policy.placement = standby_placement(*policy.placement, plan);
  if (policy.state == DesiredState::unmanaged) policy.state.reset();
  omitted.merge(dropped_keys(offered, policy));
  if (policy.state == DesiredState::running) policy.state.reset();  // the default
  return policy;
}

}  // namespace clusterd

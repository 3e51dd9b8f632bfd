#include "clusterd/engine/kernel/final_points.h"

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/model/data/site_state.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd {
namespace {

constexpr std::uint32_t kFinalPointLevel = 4;
// Nothing watches the disks until the start, and an operator may work on those of a VM that waits.
constexpr Duration kUnwatchedLimit{60000};

const PlanState* plan_with(const ClusterState& state, const VmId& id) {
  const std::string* name = plan_of(state, id);
  return name == nullptr ? nullptr : plan_state(state, *name);
}

Digest digest_of_disks(const ClusterState& state, const VmId& id) {
  const DomainFacts* domain = effective_domain(state, state.vms.at(id));
  return domain == nullptr ? Digest() : digest_of(to_bytes(exclusive_disks(domain->devices)));
}

// Returns null unless the VM has a final point, and still has the disks of that point.
const FinalPoint* final_point_of(const ClusterState& state, const PlanState& plan, const VmId& id) {
  const std::optional<FinalPoint>& point = plan.vms.at(id).final_point;
  return point && point->disks == digest_of_disks(state, id) ? &*point : nullptr;
}

void set_final_point(ClusterState& state, const VmId& id, const std::optional<FinalPoint>& point) {
  const std::string* name = plan_of(state, id);
  if (name != nullptr) state.sites.plans.at(*name).vms.at(id).final_point = point;
}

}  // namespace

bool stops_for_switchover(const ClusterState& state, const VmId& id) {
  const PlanState* plan = plan_with(state, id);
  return state.feature_level >= kFinalPointLevel && plan != nullptr && plan->operation &&
         plan->operation->kind == SiteOpKind::switchover;
}

void note_final_point(ClusterState& state, const VmId& id, const std::string& name) {
  std::optional<FinalPoint> point;
  if (state.feature_level >= kFinalPointLevel && !name.empty()) {
    point = FinalPoint{name, state.vms.at(id).generation, digest_of_disks(state, id)};
  }
  set_final_point(state, id, point);
}

void forget_changes(ClusterState& state, const VmId& id) {
  state.vms.at(id).disks.changed_blocks.clear();
  set_final_point(state, id, std::nullopt);
}

std::string handed_over_point(const ClusterState& state, const VmId& id) {
  const PlanState* plan = plan_with(state, id);
  if (plan == nullptr || plan->vms.at(id).origin != ReplicaOrigin::handed_over) return "";
  const FinalPoint* point = final_point_of(state, *plan, id);
  return point != nullptr && point->run == state.vms.at(id).generation ? point->name : "";
}

std::string starting_point(const ClusterState& state, const VmId& id) {
  const PlanState* plan = plan_with(state, id);
  if (plan == nullptr || !plan->operation) return "";
  const SiteOpKind kind = plan->operation->kind;
  if (kind != SiteOpKind::takeover && kind != SiteOpKind::failback) return "";
  if (state.time > plan->operation->since + kUnwatchedLimit) return "";
  const FinalPoint* point = final_point_of(state, *plan, id);
  return point != nullptr && point->run.next() == state.vms.at(id).generation ? point->name : "";
}

}  // namespace clusterd

#include "clusterd/engine/placement/protection/coverage.h"

#include <optional>

#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/placement/protection/readiness_report.h"

namespace clusterd {
namespace {

// Returns the nodes whose failure alone is not tolerated. nullopt means that this may be any node.
std::optional<FlatSet<NodeId>> critical_nodes(const Reserve* reserve) {
  if (reserve == nullptr) return std::nullopt;
  FlatSet<NodeId> needed;
  if (reserve->tolerated > 0) return needed;
  if (reserve->blocking.empty() || reserve->more_may_block) return std::nullopt;
  for (const Blocking& set : reserve->blocking) needed.insert(set.down.begin(), set.down.end());
  return needed;
}

}  // namespace

CoverageReport coverage_of(const ClusterState& state, const Reserve* reserve, bool quorate) {
  CoverageReport report;
  std::size_t exposed = 0;
  for (const auto& [reason, count] : unprotected_vms(state, quorate)) {
    (reason == Exposure::undeclared ? report.active : exposed) += count;
    report.unprotected[name_of(reason)] = count;
  }
  const auto needed = critical_nodes(reserve);
  const ReadyNodes ready_nodes(state, state.time);
  for (const auto& [id, vm] : state.vms) {
    const auto host = active_on(vm);
    if (!host) continue;
    ++report.active;
    const auto policy = resolved(state, vm);
    if (!policy || !should_run(vm)) continue;
    ++report.recovered;
    if (has_checks(policy->health)) ++report.checked;
    const bool placed = needed && !needed->contains(host->node) && !policy->preemptible;
    if (placed && ready_nodes.best(vm) == Readiness::ready) ++report.placed;
  }
  report.recovered -= exposed;
  return report;
}

}  // namespace clusterd

#include "clusterd/engine/placement/protection/tolerance.h"

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/missing_heartbeats.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/margin.h"
#include "clusterd/notices/protection.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

// Searches the sets of one size for a blocked one. Nodes of one group are interchangeable, so only
// the number taken from each group varies: a uniform cluster has one set of each size.
class ToleranceSearch {
 public:
  ToleranceSearch(const FailureModel& model, std::uint64_t steps)
      : model_(model), groups_(model.equivalent_nodes()), steps_(steps) {
    for (const auto& group : groups_) nodes_ += group.size();
  }

  [[nodiscard]] std::size_t nodes() const { return nodes_; }

  // Returns the blocker of a set of `size` nodes and leaves that set in `down`, which must be
  // empty. Returns nullopt if no set is blocked, and search_limit if the steps are used up.
  std::optional<Blocker> find(std::size_t size, FlatSet<NodeId>& down) {
    return extend(0, nodes_, size, down);
  }

 private:
  std::optional<Blocker> extend(std::size_t group, std::size_t available, std::size_t missing,
                                FlatSet<NodeId>& down) {
    if (missing == 0) {
      if (steps_ < nodes_) return Blocker{LimitCause::search_limit};
      steps_ -= nodes_;
      return model_.blocker(down);
    }
    if (available < missing) return std::nullopt;
    const std::vector<NodeId>& nodes = groups_[group];
    std::size_t taken = std::min(missing, nodes.size());
    for (std::size_t i = 0; i < taken; ++i) down.insert(nodes[i]);
    while (true) {
      if (auto found = extend(group + 1, available - nodes.size(), missing - taken, down)) {
        return found;
      }
      if (taken == 0) return std::nullopt;
      down.erase(nodes[--taken]);
    }
  }

  const FailureModel& model_;
  std::vector<std::vector<NodeId>> groups_;
  std::uint64_t steps_;
  std::size_t nodes_ = 0;
};

Notice describe_limit(const LimitReport& limit) {
  switch (limit.cause) {
    case LimitCause::no_placement:
      return notice::limit_no_placement(limit.down);
    case LimitCause::too_few_votes:
      if (limit.down.empty()) return notice::limit_no_quorum();
      return notice::limit_too_few_votes(limit.down);
    case LimitCause::too_few_daemons:
      return notice::limit_too_few_daemons(limit.down);
    case LimitCause::untrusted_state:
      return notice::limit_untrusted_state();
    case LimitCause::watchdog_lease:
      return notice::limit_watchdog_lease(limit.down);
    case LimitCause::no_fence_method:
      return notice::limit_no_fence_method(limit.node);
    case LimitCause::watchdog_majority:
      return notice::limit_watchdog_majority(limit.down, limit.node);
    case LimitCause::min_healthy:
      return notice::limit_min_healthy(limit.down, limit.node);
    case LimitCause::max_fences_per_hour:
      return notice::limit_fence_rate(limit.down, limit.node);
    case LimitCause::silent_satellites:
      return notice::limit_silent_satellites(limit.down, limit.node);
    case LimitCause::no_heartbeat:
      return notice::limit_no_heartbeat();
    case LimitCause::disarmed:
      return notice::limit_disarmed();
    case LimitCause::search_limit:
      break;
  }
  return notice::limit_search_incomplete();
}

// A quorum or fencing limit takes precedence, because more capacity would not lift it.
ReserveReport::Domain report_domain(const ClusterState& state, const FailureModel& model,
                                    const DomainReserve& capacity) {
  ReserveReport::Domain report{capacity.label, capacity.value, {}};
  FlatSet<NodeId> down;
  for (const NodeId id : capacity.down) {
    down.insert(id);
    report.nodes.push_back(node_name(state, id));
  }
  std::optional<Blocker> blocker = model.blocker(down);
  if (!blocker && capacity.status != PackingStatus::fits) {
    blocker = Blocker{capacity.vm ? LimitCause::no_placement : LimitCause::search_limit};
  }
  if (blocker) report.limit = report_limit(state, *blocker, down);
  const auto vm = capacity.vm ? state.vms.find(*capacity.vm) : state.vms.end();
  if (vm != state.vms.end()) report.vm = vm->second.name;
  return report;
}

}  // namespace

Tolerance tolerance_of(const FailureModel& model, const Reserve& capacity, std::uint64_t steps) {
  ToleranceSearch search(model, steps);
  for (std::uint32_t size = 0; size <= capacity.tolerated + 1; ++size) {
    FlatSet<NodeId> down;
    const auto blocker = search.find(size, down);
    if (!blocker) continue;
    const bool undecided = blocker->cause == LimitCause::search_limit;
    // If capacity runs out at the same size, the quorum or fencing limit is reported, because more
    // capacity would not lift it. The loss of all nodes is the exception: no quorum setting helps.
    const bool tied = size > capacity.tolerated && !capacity.blocking.empty();
    if (tied && (undecided || size == search.nodes())) break;
    return {size == 0 ? 0 : size - 1, undecided, *blocker, undecided ? FlatSet<NodeId>{} : down};
  }
  Tolerance result{capacity.tolerated, capacity.at_least, {LimitCause::no_placement}, {}};
  if (!capacity.blocking.empty()) {
    const std::vector<NodeId>& down = capacity.blocking.front().down;
    result.down.insert(down.begin(), down.end());
  }
  return result;
}

std::vector<std::string> power_loss_gaps(const ClusterState& state,
                                         const std::vector<FlatSet<NodeId>>& sets, ClusterTime now,
                                         bool quorate) {
  if (!state.config.cluster.reserve_power_loss || state.vms.empty()) return {};
  const FailureModel crash(state, now, quorate);
  const FailureModel power_loss(state, now, quorate, HostFailure::power_loss);
  std::set<std::string> names;
  for (const FlatSet<NodeId>& down : sets) {
    const FailureOutcome outcome = power_loss.outcome(down);
    if (outcome.unconfirmed.empty()) continue;
    const FailureOutcome crashed = crash.outcome(down);
    if (crashed.halted) continue;
    for (const auto& [id, cause] : outcome.unconfirmed) {
      const bool matters = outcome.halted || crash.hosts_vms(id);
      if (down.contains(id) && matters && !crashed.unconfirmed.contains(id)) {
        names.insert(node_name(state, id));
      }
    }
  }
  return {names.begin(), names.end()};
}

LimitReport report_limit(const ClusterState& state, const Blocker& blocker,
                         const FlatSet<NodeId>& down) {
  LimitReport report;
  report.cause = blocker.cause;
  for (const NodeId id : down) report.down.push_back(node_name(state, id));
  if (blocker.node) report.node = node_name(state, *blocker.node);
  report.reason = describe_limit(report);
  return report;
}

ReserveReport report_reserve(const ClusterState& state, const Reserve& capacity, ClusterTime now,
                             bool quorate) {
  const FailureModel model(state, now, quorate);
  Tolerance tolerance = tolerance_of(model, capacity);
  // A limit that also concerns a crash is more urgent.
  if (tolerance.tolerated >= std::max(capacity.required, 1U) && may_miss_storage_loss(state)) {
    tolerance = {0, false, {LimitCause::no_heartbeat}, {}};
  }
  ReserveReport report;
  report.required = capacity.required;
  report.tolerated = tolerance.tolerated;
  report.at_least = tolerance.at_least;
  report.ok = tolerance.tolerated >= capacity.required;
  report.proof = tolerance.at_least && !report.ok ? Proof::unknown : Proof::exact;
  report.limit = report_limit(state, tolerance.limit, tolerance.down);
  report.capacity = {capacity.tolerated, capacity.at_least, capacity.covers_hosts()};
  for (const Blocking& blocking : capacity.blocking) {
    ReserveReport::Blocking named;
    for (const NodeId& id : blocking.down) named.down.push_back(node_name(state, id));
    const auto vm = blocking.vm ? state.vms.find(*blocking.vm) : state.vms.end();
    if (vm != state.vms.end()) named.vm = vm->second.name;
    report.blocking.push_back(std::move(named));
  }
  std::vector<FlatSet<NodeId>> covered;
  for (const auto& [id, member] : state.view.members()) {
    if (capacity.required > 0) covered.emplace_back().insert(id);
  }
  for (const DomainReserve& domain : capacity.domains) {
    covered.emplace_back().insert(domain.down.begin(), domain.down.end());
    report.domains.push_back(report_domain(state, model, domain));
    if (report.domains.back().limit) report.ok = false;
  }
  report.power_loss = power_loss_gaps(state, covered, now, quorate);
  report.margin = largest_margin(state);
  if (capacity.remedy) report.remedy = capacity.remedy->advice;
  return report;
}

}  // namespace clusterd

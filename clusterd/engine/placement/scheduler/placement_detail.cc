#include "clusterd/engine/placement/scheduler/placement_detail.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/packing_model.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/notices/room.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

using Index = PackingModel::Index;

// Repeatedly finds, by binary search, the longest prefix of the remaining groups that fits together
// with the groups accepted so far. It accepts that prefix and drops the group that follows it.
class Search {
 public:
  Search(const PlacementInput& input, const std::vector<const PlacementGroup*>& groups, Mode mode,
         std::uint64_t steps, const std::map<VmId, NodeId>& taken)
      : model_(input.state, input.now,
               mode == Mode::outside_margin ? ModelUse::plan_outside_margin : ModelUse::plan,
               PackingRules(with_changed_devices(input.state).value_or(input.state.config)), taken),
        mode_(mode),
        steps_(steps) {
    for (Index node = 0; node < model_.nodes().size(); ++node) {
      if (input.state.nodes.at(model_.nodes()[node].id).loss) lost_.push_back(node);
    }
    for (const PlacementGroup* group : groups) {
      std::vector<Index> vms;
      for (const PlacementRequest& member : group->members) {
        vms.push_back(model_.vm(member.demand.vm).value());
      }
      std::sort(vms.begin(), vms.end());
      for (Index node = 0; node < model_.nodes().size(); ++node) {
        if (may_preempt_on(input, *group, model_.nodes()[node].id)) continue;
        for (const Index vm : vms) failed_on_[vm].insert(node);
      }
      groups_.push_back(group->impossible ? std::vector<Index>{} : std::move(vms));
    }
  }

  std::optional<SearchResult> run() {
    // Groups that do not fit even alone would only cost further binary searches.
    std::vector<std::size_t> open;
    for (std::size_t i = 0; i < groups_.size(); ++i) {
      if (!groups_[i].empty() && fits_alone(i)) open.push_back(i);
    }
    std::vector<std::size_t> kept;
    SearchResult best;
    while (!open.empty()) {
      const auto count = longest(kept, open, best);
      if (!count) return std::nullopt;
      kept.insert(kept.end(), open.begin(), open.begin() + *count);
      open.erase(open.begin(), open.begin() + std::min(*count + 1, size(open)));
    }
    best.node_of.resize(groups_.size());
    return best;
  }

 private:
  static std::ptrdiff_t size(const std::vector<std::size_t>& list) {
    return static_cast<std::ptrdiff_t>(list.size());
  }

  // Omits the nodes on which a start is expected to fail again, so that no VM is preempted in vain.
  [[nodiscard]] VmPackingProblem problem_of(const std::vector<Index>& vms) const {
    VmPackingProblem problem = model_.problem(vms, lost_, mode_);
    for (std::size_t item = 0; item < problem.vms.size(); ++item) {
      const auto failed = failed_on_.find(problem.vms[item].front());
      if (failed == failed_on_.end()) continue;
      std::erase_if(problem.packing.items[item].bins,
                    [&](Index node) { return failed->second.contains(node); });
    }
    return problem;
  }

  [[nodiscard]] bool fits_alone(std::size_t group) const {
    const PackingProblem alone = problem_of(groups_[group]).packing;
    return std::all_of(alone.items.begin(), alone.items.end(), [&](const PackingItem& item) {
      return std::any_of(item.bins.begin(), item.bins.end(), [&](std::uint32_t bin) {
        return item.size.fits_in(alone.bins[bin].room);
      });
    });
  }

  // Returns the length of the longest prefix of `open` that fits together with `kept`, and stores
  // the packing in `best`. Returns nullopt if the work limit is reached.
  std::optional<std::ptrdiff_t> longest(const std::vector<std::size_t>& kept,
                                        const std::vector<std::size_t>& open, SearchResult& best) {
    std::ptrdiff_t fits = 0;
    std::ptrdiff_t too_many = size(open) + 1;
    for (std::ptrdiff_t count = size(open); fits + 1 < too_many; count = (fits + too_many) / 2) {
      std::vector<std::size_t> chosen = kept;
      chosen.insert(chosen.end(), open.begin(), open.begin() + count);
      std::vector<Index> vms;
      for (const std::size_t group : chosen) {
        vms.insert(vms.end(), groups_[group].begin(), groups_[group].end());
      }
      std::sort(vms.begin(), vms.end());
      const VmPackingProblem problem = problem_of(vms);
      const PackingResult result = pack(problem.packing, {.limit = steps_});
      steps_ -= std::min(steps_, result.steps);
      switch (result.status) {
        case PackingStatus::unknown:
          return std::nullopt;
        case PackingStatus::fits:
          fits = count;
          best = found(problem, result);
          break;
        case PackingStatus::does_not_fit:
          too_many = count;
          break;
      }
    }
    return fits;
  }

  [[nodiscard]] SearchResult found(const VmPackingProblem& problem,
                                   const PackingResult& result) const {
    std::map<Index, NodeId> place;
    for (std::size_t item = 0; item < problem.vms.size(); ++item) {
      const NodeId node = model_.nodes()[result.bin_of[item]].id;
      for (const Index vm : problem.vms[item]) place[vm] = node;
    }
    SearchResult placed;
    for (const std::vector<Index>& group : groups_) {
      const auto at = group.empty() ? place.end() : place.find(group.front());
      placed.node_of.push_back(at == place.end() ? std::nullopt : std::optional(at->second));
    }
    for (std::size_t bin = 0; bin < result.evicted.size(); ++bin) {
      const ModelNode& node = model_.nodes()[bin];
      for (const std::uint32_t occupant : result.evicted[bin]) {
        placed.preempted[node.id].push_back(model_.vms()[node.preemptible[occupant]].id);
      }
    }
    return placed;
  }

  const PackingModel model_;
  const Mode mode_;
  std::uint64_t steps_;
  std::vector<Index> lost_;  // sorted
  // The VMs of each group; empty if its rules contradict each other.
  std::vector<std::vector<Index>> groups_;
  std::map<Index, FlatSet<Index>> failed_on_;  // by VM: the nodes that the search must not use
};

}  // namespace

PlacementInput::PlacementInput(const ClusterState& cluster, ClusterTime time)
    : state(cluster),
      now(time),
      capacity(cluster),
      relations(relations_of(cluster)),
      assignments(cluster),
      nodes(placement_nodes(cluster, time)) {}

void PlacementInput::take(const VmId& vm, const Resources& size, NodeId node) {
  capacity.reserve(size, node);
  assignments.put(vm, node);
}

void PlacementInput::give_back(const VmId& vm, const Resources& size, NodeId node) {
  capacity.release(size, node);
  assignments.forget(vm);
}

Notice describe(const ClusterState& state, const NoCandidate& none) {
  if (none.reason) return *none.reason;
  if (none.excluded.empty()) return notice::placement_no_node(std::nullopt);
  std::vector<Notice> reasons;
  for (const Exclusion& one : none.excluded) {
    reasons.push_back(notice::node_exclusion_reason(node_name(state, one.node), describe(one)));
  }
  return notice::placement_no_node(notice::node_exclusion_list(reasons));
}

std::optional<SearchResult> search_placement(const PlacementInput& input,
                                             const std::vector<const PlacementGroup*>& groups,
                                             Mode mode, std::uint64_t steps,
                                             const std::map<VmId, NodeId>& taken) {
  return Search(input, groups, mode, steps, taken).run();
}

bool PlacementGroup::ran_before() const {
  return std::ranges::all_of(members, [](const PlacementRequest& member) {
    return ended_with_node(member.demand.cause) || clusterd::ran_before(*member.state);
  });
}

// ---- failed starts -----------------------------------------------------------------------------

std::optional<Exclusion> start_exclusion(const PlacementInput& input, const PlacementGroup& group,
                                         NodeId node, Detail detail) {
  for (const PlacementRequest& member : group.members) {
    const KeptNodes& kept = member.demand.kept;
    if (!kept.nodes.contains(node)) continue;
    return Exclusion{node, ExclusionKind::memory, notice::room_kept(kept.vm)};
  }
  std::optional<Exclusion> exclusion;
  for (const PlacementRequest& member : group.members) {
    if (member.companion) continue;
    exclusion = start_exclusion(input.state, *member.state, node, input.now, detail);
    if (!exclusion) break;
  }
  return exclusion;
}

std::uint64_t retry_rank(const PlacementInput& input, const PlacementGroup& group, NodeId node) {
  std::uint64_t rank = 0;
  for (const PlacementRequest& member : group.members) {
    // Without a failure since the VM last ran, `stay_on` (such as the target of `vm migrate`)
    // outranks older errors on that node.
    if (member.demand.stay_on == node && !member.state->failures.starts.since) continue;
    rank = std::max(rank, retry_rank(input.state, *member.state, node, input.now));
  }
  return rank;
}

bool may_preempt_on(const PlacementInput& input, const PlacementGroup& group, NodeId node) {
  return std::ranges::any_of(group.members, [&](const PlacementRequest& member) {
    if (member.demand.kept.nodes.contains(node)) return false;
    return !member.companion && may_preempt_on(input.state, *member.state, node, input.now);
  });
}

std::vector<std::size_t> start_order(const std::vector<PlacementGroup>& groups) {
  std::vector<std::size_t> order(groups.size());
  for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
  std::stable_sort(order.begin(), order.end(), [&](std::size_t a, std::size_t b) {
    return last_start_failure(*groups[a].members.front().state) <
           last_start_failure(*groups[b].members.front().state);
  });
  return order;
}

bool starts_exhausted(const ClusterState& state, const VmState& vm, const Placement* planned,
                      ClusterTime now) {
  const auto blocked = report_start_blocked(state, vm, now);
  if (!blocked || class_of(blocked->cause.error) == StartErrorClass::transient) return false;
  // Untried nodes come first, so the next attempt is a retry only if none is left.
  if (vm.operation) return is_retry(state, vm, vm.operation->executor.node, now);
  if (planned == nullptr) return false;
  if (const auto* chosen = std::get_if<Chosen>(&planned->result)) {
    return is_retry(state, vm, chosen->node, now);
  }
  const auto* waits = std::get_if<Waits>(&planned->result);
  return waits == nullptr || is_retry(state, vm, waits->node, now);
}

Resources size_on_target(const VmState& vm, const ResolvedVm& rules, Cause cause) {
  const bool restarts = ended_with_node(cause) || cause == Cause::io_error ||
                        rules.migration == MigrationPolicy::restart;
  if (restarts || !active_on(vm)) return rules.size;
  return {std::max(rules.size.memory, vm.size.memory), std::max(rules.size.vcpus, vm.size.vcpus)};
}

}  // namespace clusterd

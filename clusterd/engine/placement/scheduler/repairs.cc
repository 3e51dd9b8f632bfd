#include "clusterd/engine/placement/scheduler/repairs.h"

#include <algorithm>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {
namespace {

// After this many failed migrations of one member, a group gathers in a more expensive way.
constexpr std::uint32_t kGatherAttempts = 3;

// The running members of an affinity group, or a single VM.
struct RepairUnit {
  std::vector<VmId> members;
  std::set<VmId> neighbors;  // the units with which it violates anti-affinity, by their first VM
  bool must_move = false;    // no migration of another unit can repair it
  bool repaired = false;
  std::optional<Relocation> failure;  // of the way to repair it for which room may be made
};

class RepairPlanner {
 public:
  explicit RepairPlanner(PlacementInput& input) : input_(input), state_(input.state) {}

  std::vector<Relocation> run(const std::vector<Violation>& violations) {
    for (const Violation& violation : violations) add(violation);
    const std::vector<RepairUnit*> order = ordered_units();
    // A VM whose migration has failed is chosen again only if no other VM can repair the rule.
    for (const bool retries : {false, true}) {
      for (RepairUnit* unit : order) {
        if (!unit->repaired && needs_repair(*unit)) repair(*unit, retries);
      }
    }
    for (RepairUnit* unit : order) {
      if (unit->repaired || !unit->failure || !needs_repair(*unit)) continue;
      result_.push_back(std::move(*unit->failure));
    }
    return std::move(result_);
  }

 private:
  [[nodiscard]] VmId unit_of(const VmId& vm) const {
    const std::vector<VmId>& group = input_.relations.of(vm).group;
    return group.empty() ? vm : group.front();
  }

  void add(const Violation& violation) {
    RepairUnit& unit = units_[unit_of(violation.vm)];
    unit.must_move = unit.must_move || violation.rule != HardRule::anti_affinity;
    for (const VmId& other : violation.conflicts) unit.neighbors.insert(unit_of(other));
    if (!unit.members.empty()) return;
    for (const VmId& member : input_.relations.of(violation.vm).group) {
      if (running_node(state_, member)) unit.members.push_back(member);
    }
    if (unit.members.empty()) unit.members.push_back(violation.vm);
  }

  // Returns the cost of migrating the VMs: their number, and then their memory.
  [[nodiscard]] std::pair<std::size_t, std::uint64_t> cost_of(const std::vector<VmId>& vms) const {
    Demand demand;
    for (const VmId& vm : vms) demand.add(state_.vms.at(vm).size);
    return {demand.vms, demand.memory};
  }

  // Choosing the units that move for anti-affinity is the vertex cover problem. This order is its
  // usual heuristic: the neighbors of leaves first, and then the units with the most conflicts.
  // Among units that must move, the more important ones get the free capacity first.
  std::vector<RepairUnit*> ordered_units() {
    using Key = std::tuple<bool, std::int64_t, bool, std::int64_t, std::uint64_t, std::int64_t>;
    std::multimap<Key, RepairUnit*> sorted;
    for (auto& [id, unit] : units_) {
      std::int64_t priority = 0;
      for (const VmId& vm : unit.members) {
        if (const auto rules = resolved(state_, state_.vms.at(vm))) {
          priority = std::max<std::int64_t>(priority, rules->priority);
        }
      }
      const auto is_leaf = [this](const VmId& one) { return units_.at(one).neighbors.size() == 1; };
      const std::int64_t excess = std::ssize(unit.members) - std::ssize(unit.neighbors);
      const std::int64_t first = unit.must_move ? -priority : excess > 0 ? 1 : 0;
      sorted.emplace(Key{!unit.must_move, first, std::ranges::none_of(unit.neighbors, is_leaf),
                         excess, cost_of(unit.members).second, priority},
                     &unit);
    }
    std::vector<RepairUnit*> order;
    for (const auto& [key, unit] : sorted) order.push_back(unit);
    return order;
  }

  // Returns where the VM runs once the planned migrations and those in progress have completed.
  [[nodiscard]] std::optional<NodeId> final_node(const VmId& vm) const {
    if (input_.assignments.is_planned(vm)) return input_.assignments.stays_on(vm).front();
    const auto node = running_node(state_, vm);
    if (!node) return std::nullopt;
    const auto& operation = state_.vms.at(vm).operation;
    return operation && operation->migration ? operation->migration->target.node : *node;
  }

  [[nodiscard]] bool never_migrates(const VmId& vm) const {
    const auto blocker = live_migration_blocker(state_, vm);
    return blocker && blocker->lasting;
  }

  // Returns whether the VM cannot run on the node, whichever other VMs migrate away from it.
  [[nodiscard]] bool is_barred(const VmId& vm, NodeId node) const {
    const NodeOf fixed_node = [this](const VmId& other) {
      return running_node(state_, other) && never_migrates(other) ? final_node(other)
                                                                  : std::nullopt;
    };
    return node_violation(state_, vm, node) ||
           !conflicts_on(state_, input_.relations.of(vm), node, fixed_node).empty();
  }

  [[nodiscard]] bool is_misplaced(const VmId& vm) const {
    const NodeId node = *final_node(vm);
    const NodeOf node_of = [this](const VmId& other) { return final_node(other); };
    return node_violation(state_, vm, node) ||
           !conflicts_on(state_, input_.relations.of(vm), node, node_of).empty();
  }

  [[nodiscard]] bool needs_repair(const RepairUnit& unit) const {
    const auto is_planned = [this](const VmId& vm) { return input_.assignments.is_planned(vm); };
    if (std::ranges::any_of(unit.members, is_planned)) return false;
    const auto first = final_node(unit.members.front());
    return std::ranges::any_of(
        unit.members, [&](const VmId& vm) { return final_node(vm) != first || is_misplaced(vm); });
  }

  // A group must not return to a member that has to leave its node, or it would migrate back and
  // forth. A member that can never migrate is joined in any case.
  [[nodiscard]] bool has_to_leave(const VmId& vm) const {
    return !never_migrates(vm) && is_misplaced(vm);
  }

  // Returns the ways to repair the unit, the cheapest first.
  [[nodiscard]] std::vector<Gathering> gatherings(const RepairUnit& unit) const {
    std::set<NodeId> nodes;
    for (const VmId& vm : unit.members) nodes.insert(*final_node(vm));
    for (const VmId& vm : unit.members) {
      if (has_to_leave(vm)) nodes.erase(*final_node(vm));
    }
    std::vector<Gathering> ways;
    for (const NodeId node : nodes) {
      Gathering way{unit.members, node};
      std::erase_if(way.movers, [&](const VmId& vm) { return final_node(vm) == node; });
      // A barred member comes first, so that it is the one for which gather() fails.
      std::stable_partition(way.movers.begin(), way.movers.end(),
                            [&](const VmId& vm) { return is_barred(vm, node); });
      if (!way.movers.empty()) ways.push_back(std::move(way));
    }
    std::stable_sort(ways.begin(), ways.end(), [this](const Gathering& a, const Gathering& b) {
      return cost_of(a.movers) < cost_of(b.movers);
    });
    ways.push_back({unit.members, std::nullopt});
    return ways;
  }

  void repair(RepairUnit& unit, bool retries) {
    const auto is_blocked = [&](const VmId& vm) {
      const MigrationState& last = state_.vms.at(vm).migration;
      return live_migration_blocker(state_, vm) ||
             (!retries && last.failed != 0 && last.next > input_.now);
    };
    const auto is_delayed = [&](const VmId& id) {
      const VmState& vm = state_.vms.at(id);
      return is_blocked(id) && vm.migration.failed < kGatherAttempts &&
             (vm.operation || vm.stale_target || !live_migration_blocker(state_, id));
    };
    const auto is_stuck = [&](const VmId& vm) { return is_blocked(vm) && !is_delayed(vm); };
    unit.failure.reset();
    for (const Gathering& way : gatherings(unit)) {
      if (std::ranges::any_of(way.movers, is_stuck)) continue;
      if (std::ranges::any_of(way.movers, is_delayed)) return;
      for (const VmId& vm : unit.members) input_.assignments.stays(vm);
      auto failure = gather(way);
      unit.repaired = !failure;
      if (unit.repaired) return;
      // No room can be made for a barred VM, so a later way takes its place.
      const auto to = unit.failure ? unit.failure->gathering.to : std::nullopt;
      if (!unit.failure || (to && is_barred(unit.failure->vm, *to))) {
        unit.failure = std::move(failure);
      }
    }
  }

  // Plans the migration of all movers or of none. Returns the first one that has no target.
  std::optional<Relocation> gather(const Gathering& way) {
    for (const VmId& vm : way.movers) input_.assignments.leaves(vm);
    std::vector<Relocation> planned;
    std::optional<Relocation> failure;
    std::optional<NodeId> to = way.to;
    for (const VmId& vm : way.movers) {
      const VmState& known = state_.vms.at(vm);
      Relocation one{vm, known.holders.begin()->first, Cause::placement_rule, true, {}};
      if (to == one.from.node) continue;
      auto target = find_live_target(input_, vm, to);
      if (auto* none = std::get_if<NoCandidate>(&target)) {
        one.result = std::move(*none);
        one.gathering = way;
        failure = std::move(one);
        break;
      }
      to = std::get<Chosen>(target).node;
      input_.take(vm, known.size, *to);
      one.result = Chosen{*to};
      planned.push_back(std::move(one));
    }
    for (const VmId& vm : way.movers) input_.assignments.stays(vm);
    for (Relocation& one : planned) {
      if (failure) {
        input_.give_back(one.vm, state_.vms.at(one.vm).size, *to);
      } else {
        result_.push_back(std::move(one));
      }
    }
    return failure;
  }

  PlacementInput& input_;
  const ClusterState& state_;
  std::map<VmId, RepairUnit> units_;
  std::vector<Relocation> result_;
};

}  // namespace

std::vector<Relocation> plan_repairs(PlacementInput& input,
                                     const std::vector<Violation>& violations) {
  return RepairPlanner(input).run(violations);
}

}  // namespace clusterd

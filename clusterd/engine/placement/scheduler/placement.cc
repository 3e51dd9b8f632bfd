#include "clusterd/engine/placement/scheduler/placement.h"

#include <algorithm>
#include <array>
#include <limits>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "clusterd/base/assert.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/placement_detail.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/placement/scheduler/restart_moves.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

// The work limit of one exact search, in packing steps. It takes a few milliseconds.
constexpr std::uint64_t kSearchSteps = 300'000;

// ---- forming groups ----------------------------------------------------------------------------

std::optional<PlacementRequest> make_request(const PlacementInput& input,
                                             const StartDemand& demand) {
  const auto known = input.state.vms.find(demand.vm);
  auto rules = known == input.state.vms.end() ? std::nullopt : resolved(input.state, known->second);
  if (!rules) return std::nullopt;
  rules->size = size_on_target(known->second, *rules, demand.cause);
  if (demand.purpose == NodePurpose::secondary) rules->size = secondary_size(known->second.size);
  return PlacementRequest{.demand = demand,
                          .state = &known->second,
                          .rules = std::move(*rules),
                          .relations = &input.relations.of(demand.vm),
                          .guaranteed = !is_preemptible(input.state, input.relations, demand.vm)};
}

bool is_new(const PlacementRequest& t) {
  return t.demand.cause == Cause::desired;
}

// Smaller keys are placed first.
auto order_key(const PlacementRequest& t) {
  return std::tuple(!t.guaranteed, is_new(t), ~std::uint64_t{t.rules.priority},
                    ~t.rules.size.memory, t.demand.vm);
}

auto order_key(const PlacementGroup& group) {
  const PlacementRequest& leader = group.members.front();
  return std::tuple(!leader.guaranteed, is_new(leader), ~std::uint64_t{leader.rules.priority},
                    ~group.need.memory, leader.demand.vm);
}

PlacementGroup make_group(std::vector<PlacementRequest> members) {
  PlacementGroup group;
  group.members = std::move(members);
  std::sort(group.members.begin(), group.members.end(),
            [](const PlacementRequest& a, const PlacementRequest& b) {
              return std::tuple(a.companion, order_key(a)) < std::tuple(b.companion, order_key(b));
            });
  for (const PlacementRequest& member : group.members) group.need.add(member.rules.size);
  for (const PlacementRequest& member : group.members) {
    for (const PlacementRequest& other : group.members) {
      const auto& apart = member.relations->apart;
      if (!std::binary_search(apart.begin(), apart.end(), other.demand.vm)) continue;
      group.impossible = notice::placement_rules_conflict(member.state->name, other.state->name);
    }
  }
  return group;
}

bool has_placed_member(const PlacementInput& input, const VmRelations& relations) {
  return std::any_of(relations.group.begin(), relations.group.end(),
                     [&](const VmId& vm) { return !input.assignments.stays_on(vm).empty(); });
}

// Returns the members of the affinity group that should run but were not requested, for example
// because of a back-off. Unless room is kept for them, they might not fit next to the others later.
std::vector<PlacementRequest> companions(const PlacementInput& input, const VmRelations& relations,
                                         const std::vector<PlacementRequest>& requested) {
  std::vector<PlacementRequest> result;
  for (const VmId& vm : relations.group) {
    const bool is_requested =
        std::any_of(requested.begin(), requested.end(),
                    [&](const PlacementRequest& t) { return t.demand.vm == vm; });
    const auto known = input.state.vms.find(vm);
    if (is_requested || known == input.state.vms.end() || !should_run(known->second)) continue;
    StartDemand demand;
    demand.vm = vm;
    demand.cause = known->second.next_cause;
    if (auto companion = make_request(input, demand)) {
      companion->companion = true;
      // A member that still runs must be able to follow, for example within its CPU pool.
      if (active_on(known->second) && companion->rules.migration == MigrationPolicy::live) {
        companion->demand.purpose = NodePurpose::required_migration;
      }
      result.push_back(std::move(*companion));
    }
  }
  return result;
}

// Returns the group for a single demand, or nullopt if the VM is not declared.
std::optional<PlacementGroup> group_for(const PlacementInput& input, const StartDemand& demand) {
  auto one = make_request(input, demand);
  if (!one) return std::nullopt;
  const VmRelations& relations = *one->relations;
  std::vector<PlacementRequest> members;
  members.push_back(std::move(*one));
  if (!relations.group.empty() && !has_placed_member(input, relations)) {
    for (PlacementRequest& other : companions(input, relations, members)) {
      members.push_back(std::move(other));
    }
  }
  return make_group(std::move(members));
}

// ---- choosing a node for one group -------------------------------------------------------------

// Returns the node's capacity for the group. Members that already count there need no more room.
NodeCapacity room_for(const PlacementInput& input, const PlacementGroup& group, NodeId node,
                      NodeCapacity capacity) {
  for (const PlacementRequest& member : group.members) {
    if (may_be_active_on(input.state, *member.state, node)) capacity.give_back(member.state->size);
    capacity.give_back(secondary_usage(*member.state, node));
  }
  return capacity;
}

// Returns the members of the group in their order. They refer to the group.
std::vector<PlacementVm> checked_members(const PlacementInput& input, const PlacementGroup& group) {
  std::vector<PlacementVm> vms;
  vms.reserve(group.members.size());
  for (const PlacementRequest& one : group.members) {
    vms.emplace_back(input.state, *one.state, &one.rules);
  }
  return vms;
}

// Returns a reason only if the group cannot be placed on the node. Otherwise the rank combines
// those of the members, which are in `vms`.
Fitness group_fitness(const PlacementInput& input, const PlacementGroup& group,
                      const std::vector<PlacementVm>& vms, const PlacementNode& node, Mode mode,
                      Detail detail) {
  Fitness all;
  for (std::size_t i = 0; i < vms.size(); ++i) {
    const PlacementRequest& member = group.members[i];
    Fitness own = fitness(vms[i], node, member.demand.purpose, detail);
    if (own.fit > input.tolerated) return own;
    all.rank |= own.rank;
    all.reason = relation_exclusion(input.state, *member.relations, input.assignments,
                                    member.demand.vm, node.id, detail);
    if (all.reason) return all;
  }
  all.reason = start_exclusion(input, group, node.id, detail);
  if (all.reason) return all;
  const NodeCapacity room = room_for(input, group, node.id, input.capacity.of(node.id));
  all.reason = room_exclusion(node.id, room, group.need, detail, mode);
  return all;
}

std::uint64_t count_violations(const PlacementInput& input, const PlacementGroup& group,
                               NodeId node) {
  std::uint64_t broken = 0;
  for (const PlacementRequest& member : group.members) {
    broken += clusterd::violated_preferences(*member.relations, input.assignments, node);
  }
  return broken;
}

// Compared lexicographically; smaller is better. The retry order, the rank from fitness(), the
// nodes that a move is to leave, `stay_on` and room outside the margin come first. Then a failover
// prefers the spare node, the `prefer` rules and the most free memory. Any other start prefers
// `prefer.nodes`, then worker nodes, then its previous node.
using Score = std::array<std::uint64_t, 10>;

Score score(const PlacementInput& input, const PlacementGroup& group, const PlacementNode& node,
            std::uint64_t doubt, Mode mode) {
  const PlacementRequest& leader = group.members.front();
  // On any other node, the VM would wait for a resource that is not released (R35).
  if (leader.demand.stay_on == node.id &&
      vm_storage().keeping_node(input.state, *leader.state) == node.id) {
    return {};
  }
  const std::uint64_t rank = prefer_rank(leader.rules.placement, node.state->name);
  const bool backup = node.declaration && node.declaration->role == NodeRole::backup;
  const NodeCapacity room = room_for(input, group, node.id, input.capacity.of(node.id));
  const std::uint64_t free = room.memory_free(mode);
  const std::uint64_t left = free - std::min(free, group.need.memory);
  const std::uint64_t moved = leader.demand.stay_on == node.id ? 0 : 1;
  const std::uint64_t broken = count_violations(input, group, node.id);
  const auto shuns = [&](const PlacementRequest& one) { return one.shunned.contains(node.id); };
  const std::uint64_t shunned = std::ranges::any_of(group.members, shuns) ? 1 : 0;
  const std::uint64_t retry = retry_rank(input, group, node.id);
  const bool has_margin = room.margin != 0 || room.margin_per_vm != 0;
  const std::uint64_t tight =
      has_margin && room_exclusion(node.id, room, group.need, Detail::omit, Mode::outside_margin);
  if (ended_with_node(leader.demand.cause)) {
    return {retry, doubt, shunned, moved, tight, backup ? 0U : 1U, rank, broken, ~left, 0};
  }
  // The share of free memory in millionths, computed in MiB so that the product fits in 64 bits.
  const std::uint64_t whole = std::max<std::uint64_t>(room.memory >> 20, 1);
  const std::uint64_t share = (left >> 20) * 1000000 / whole;
  const bool last = leader.state->last_host && leader.state->last_host->node == node.id;
  const std::uint64_t spare = backup ? 1 : 0;
  return {retry, doubt, shunned, moved, tight, rank, spare, broken, last ? 0U : 1U, ~share};
}

std::variant<Chosen, NoCandidate> choose(const PlacementInput& input, const PlacementGroup& group,
                                         Mode mode, Detail detail) {
  if (group.impossible) return NoCandidate{group.impossible, {}};
  const PlacementNode* best = nullptr;
  Score best_score{};
  const std::vector<PlacementVm> vms = checked_members(input, group);
  for (const PlacementNode& node : input.nodes) {
    if (node.excluded) continue;
    const Fitness result = group_fitness(input, group, vms, node, mode, Detail::omit);
    if (result.reason) continue;
    const Score here = score(input, group, node, result.rank, mode);
    if (best != nullptr && !(here < best_score)) continue;  // ties go to the lower id
    best = &node;
    best_score = here;
  }
  if (best != nullptr) return Chosen{best->id};
  NoCandidate none;
  if (detail == Detail::omit) return none;
  for (const PlacementNode& node : input.nodes) {
    auto why = group_fitness(input, group, vms, node, mode, Detail::full).reason;
    CLUSTERD_ASSERT(why.has_value());
    none.excluded.push_back(std::move(*why));
  }
  return none;
}

NoCandidate undeclared_vm() {
  return NoCandidate{notice::placement_vm_undeclared(), {}};
}

// ---- planning all starts -----------------------------------------------------------------------

// Returns a lost holder of the VM, provided that all of its other holders are lost or dead.
std::optional<NodeBoot> lost_holder(const ClusterState& state, const VmState& vm) {
  std::optional<NodeBoot> lost;
  for (const auto& [host, observed] : vm.holders) {
    if (is_dead(state, host)) continue;
    if (!is_lost(state, host)) return std::nullopt;  // the VM may still be running there
    lost = host;
  }
  return lost;
}

// The tentative result for one group.
struct Choice {
  std::variant<Chosen, NoCandidate> result = NoCandidate{};
  Mode mode = Mode::normal;  // the mode in which it fits

  [[nodiscard]] std::optional<NodeId> node() const {
    const auto* chosen = std::get_if<Chosen>(&result);
    return chosen == nullptr ? std::nullopt : std::optional(chosen->node);
  }
};

class Plan {
 public:
  Plan(const ClusterState& state, ClusterTime now, Detail detail)
      : state_(state),
        detail_(detail),
        input_(state, now),
        present_(input_.capacity),
        starting_(used_start_slots(state)) {}

  std::vector<Placement> run(const std::vector<StartDemand>& demands) {
    collect(demands);
    prepare_moves();
    groups_ = form_groups();
    std::sort(groups_.begin(), groups_.end(), [](const PlacementGroup& a, const PlacementGroup& b) {
      return order_key(a) < order_key(b);
    });
    choices_.resize(groups_.size());
    std::vector<std::size_t> guaranteed;
    std::vector<std::size_t> preemptible;
    for (std::size_t i = 0; i < groups_.size(); ++i) {
      (groups_[i].guaranteed() ? guaranteed : preemptible).push_back(i);
    }
    place(guaranteed);
    std::erase_if(guaranteed, [this](std::size_t i) { return is_left_on_drained_node(i); });
    if (!has_unplaced(guaranteed)) leave_margins_free(guaranteed);
    if (has_unplaced(guaranteed)) search_for(guaranteed, Mode::normal);
    if (has_unplaced(guaranteed)) place_degraded(guaranteed);
    place(guaranteed);
    place(preemptible);
    place_doubtful();
    place_on_drained_nodes();
    for (const std::size_t i : start_order(groups_)) record_result(groups_[i], choices_[i]);
    return std::move(result_);
  }

 private:
  void collect(const std::vector<StartDemand>& demands) {
    std::set<VmId> seen;
    for (const StartDemand& demand : demands) {
      if (!seen.insert(demand.vm).second) continue;
      if (auto one = make_request(input_, demand)) {
        requests_.emplace(demand.vm, std::move(*one));
      } else {
        undeclared_.emplace(demand.vm, Placement{demand.vm, demand.cause, undeclared_vm()});
      }
    }
    for (const auto& [node_id, node] : state_.nodes) {
      if (!node.loss) continue;
      for (const auto& [id, vm] : state_.vms.on(node_id)) {
        const auto host = lost_holder(state_, vm);
        if (synchronized_secondary(vm) != nullptr) continue;  // it has its room already
        if (!host || !should_run(vm) || !seen.insert(id).second) continue;
        auto one = make_request(input_, {.vm = id, .cause = Cause::node_lost});
        if (!one) continue;
        one->lost_holder = host->node;
        requests_.emplace(id, std::move(*one));
      }
    }
    for (auto& entry : undeclared_) result_.push_back(std::move(entry.second));
  }

  // Places each VM that moves by a restart away from the node that it leaves, if possible.
  void prepare_moves() {
    IoErrorBlockers disks(state_, input_.now);
    for (auto& [id, one] : requests_) {
      const auto from = one.lost_holder ? std::nullopt : moving_from(state_, *one.state);
      if (!from) {
        const auto node = drained_node_of_group(one);
        if (node && !is_split(one.relations->group, *node))
          await_group(one.relations->group, *node);
        continue;
      }
      const bool stopping = one.state->operation.has_value();
      if (one.demand.cause == Cause::io_error) one.shunned = disks.failing(id, *from);
      if (stopping) one.shunned.insert(*from);
      // Once it has stopped, the VM may start beside its group again, unless that node is drained.
      const auto node = state_.nodes.find(*from);
      if (stopping || (node != state_.nodes.end() && node->second.maintenance)) {
        await_group(one.relations->group, *from);
      }
    }
  }

  // Returns the drained node on which the VM may start beside its affinity group.
  [[nodiscard]] std::optional<NodeId> drained_node_of_group(const PlacementRequest& one) const {
    if (one.relations->group.empty()) return std::nullopt;
    for (const PlacementNode& node : input_.nodes) {
      if (!node.state->maintenance) continue;
      if (may_join_drained_group(state_, *one.relations, one.demand.vm, node.id, input_.now)) {
        return node.id;
      }
    }
    return std::nullopt;
  }

  // Returns whether a member of the affinity group stays on another node than `node`.
  [[nodiscard]] bool is_split(const std::vector<VmId>& group, NodeId node) const {
    const Assignments present(state_);
    return std::ranges::any_of(group, [&](const VmId& id) {
      return std::ranges::any_of(present.stays_on(id), [&](NodeId at) { return at != node; });
    });
  }

  // The members that still run on `from` will follow, so the whole group needs room elsewhere. They
  // tie the others to `from` until then, so none of those starts yet.
  void await_group(const std::vector<VmId>& group, NodeId from) {
    const bool drained = state_.nodes.contains(from) && state_.nodes.at(from).maintenance;
    std::optional<Notice> reason;
    for (const VmId& id : group) {
      const auto member = state_.vms.find(id);
      if (member == state_.vms.end()) continue;
      const VmState& vm = member->second;
      if (vm.operation || !should_run(vm) || !may_be_active_on(state_, vm, from)) continue;
      if (!active_on(vm) || departure_blocker(state_, id)) continue;
      if (drained && has_failed_to_migrate(state_, id)) continue;
      input_.assignments.leaves(id);
      reason = notice::evacuation_waits_for_group(vm.name);
    }
    // A member that has left has decided the node, and the rest may be unable to follow it.
    if (!reason || (drained && is_split(group, from))) return;
    for (const VmId& id : group) {
      const auto waiting = requests_.find(id);
      if (waiting == requests_.end()) continue;
      own_waits_.try_emplace(id, std::exchange(waiting->second.demand.wait_reason, reason));
    }
  }

  // Empties requests_.
  std::vector<PlacementGroup> form_groups() {
    std::vector<PlacementGroup> groups;
    while (!requests_.empty()) {
      std::vector<PlacementRequest> members = extract(requests_.begin()->first);
      const VmRelations& relations = *members.front().relations;
      // Once one member has a node, the others follow it individually as they fit.
      if (!relations.group.empty() && !has_placed_member(input_, relations)) {
        for (const VmId& vm : relations.group) {
          for (PlacementRequest& other : extract(vm)) members.push_back(std::move(other));
        }
        for (PlacementRequest& other : companions(input_, relations, members)) {
          members.push_back(std::move(other));
        }
      }
      groups.push_back(make_group(std::move(members)));
    }
    return groups;
  }

  std::vector<PlacementRequest> extract(const VmId& vm) {
    std::vector<PlacementRequest> one;
    const auto found = requests_.find(vm);
    if (found == requests_.end()) return one;
    one.push_back(std::move(found->second));
    requests_.erase(found);
    return one;
  }

  // ---- choosing --------------------------------------------------------------------------------

  void take(std::size_t i, NodeId node, Mode mode) {
    choices_[i] = {Chosen{node}, mode};
    for (const PlacementRequest& member : groups_[i].members) {
      input_.take(member.demand.vm, counted_size(member, node), node);
    }
  }

  void give_back(std::size_t i) {
    const auto node = choices_[i].node();
    if (!node) return;
    choices_[i].result = NoCandidate{};
    for (const PlacementRequest& member : groups_[i].members) {
      input_.give_back(member.demand.vm, counted_size(member, *node), *node);
    }
  }

  // A VM that already counts on the node must not count twice.
  [[nodiscard]] Resources counted_size(const PlacementRequest& member, NodeId node) const {
    const bool counted = may_be_active_on(state_, *member.state, node);
    return counted ? Resources{} : member.rules.size;
  }

  // Greedily places the groups that have no node yet.
  void place(const std::vector<std::size_t>& groups, Mode mode = Mode::normal) {
    for (const std::size_t i : groups) {
      if (choices_[i].node()) continue;
      choices_[i].result = choose(input_, groups_[i], mode, detail_);
      if (const auto node = choices_[i].node()) take(i, *node, mode);
    }
  }

  // The reserve has proven that a packing outside the margins exists, which the greedy pass can
  // miss. Precondition: all of these groups have a node.
  void leave_margins_free(std::vector<std::size_t> chosen) {
    std::erase_if(chosen, [this](std::size_t i) {
      const StartDemand& demand = groups_[i].members.front().demand;
      return !ended_with_node(demand.cause) || (demand.stay_on && demand.stay_on == node_of(i));
    });
    const auto is_tight = [this](std::size_t i) {
      const NodeCapacity room = input_.capacity.of(node_of(i));
      return room.memory_free() < room.margin;
    };
    if (std::ranges::none_of(chosen, is_tight)) return;
    std::vector<NodeId> places;
    std::vector<const PlacementGroup*> groups;
    for (const std::size_t i : chosen) {
      places.push_back(node_of(i));
      groups.push_back(&groups_[i]);
      give_back(i);
    }
    std::optional<SearchResult> found;
    if (may_fit_outside_margins(groups)) {
      found = search_placement(input_, groups, Mode::outside_margin, kSearchSteps, places_taken());
    }
    bool is_better = found && found->preempted.empty();
    for (std::size_t n = 0; is_better && n < chosen.size(); ++n) {
      const std::optional<NodeId> node = found->node_of[n];
      is_better = node && handicap(*groups[n], *node) <= handicap(*groups[n], places[n]);
    }
    for (std::size_t n = 0; n < chosen.size(); ++n) {
      take(chosen[n], is_better ? *found->node_of[n] : places[n], Mode::normal);
    }
  }

  // This cheap test avoids the search when the cluster is simply full.
  [[nodiscard]] bool may_fit_outside_margins(
      const std::vector<const PlacementGroup*>& groups) const {
    Demand room;
    std::uint64_t qemu = 0;
    for (const PlacementNode& node : input_.nodes) {
      const NodeCapacity capacity = input_.capacity.of(node.id);
      if (!node.excluded) room.add({capacity.memory_free(Mode::outside_margin), 0});
      qemu = std::max(qemu, capacity.margin_per_vm);
    }
    Demand need;
    for (const PlacementGroup* group : groups) {
      need.add({group->need.memory + group->need.vms * qemu, 0});
    }
    return need.memory <= room.memory;
  }

  [[nodiscard]] NodeId node_of(std::size_t i) const { return choices_[i].node().value(); }

  // Returns the parts of score() that outrank the margin.
  [[nodiscard]] std::pair<std::uint64_t, std::uint64_t> handicap(const PlacementGroup& group,
                                                                 NodeId id) const {
    const PlacementNode& node = *std::ranges::find(input_.nodes, id, &PlacementNode::id);
    std::uint64_t rank = 0;
    for (const PlacementVm& vm : checked_members(input_, group)) {
      rank |= fitness(vm, node, NodePurpose::start, Detail::omit).rank;
    }
    return {retry_rank(input_, group, id), rank};
  }

  // A check may be wrong or outdated, and an attempt costs less than a VM that stays down.
  void place_doubtful() {
    input_.tolerated = Fit::last_resort;
    const CheckSet possible = checks_of_any(input_.nodes);
    const auto has_findings = [&](const PlacementRequest& one) {
      const PlacementVm vm(state_, *one.state, &one.rules);
      return !unfit_nodes(vm, input_.nodes, possible, NodePurpose::start, Fit::avoid).empty();
    };
    for (std::size_t i = 0; i < groups_.size(); ++i) {
      if (choices_[i].node() || std::ranges::none_of(groups_[i].members, has_findings)) continue;
      if (is_left_on_drained_node(i)) continue;
      const Mode mode =
          groups_[i].guaranteed() && groups_[i].ran_before() ? Mode::degraded : Mode::normal;
      const auto second = choose(input_, groups_[i], mode, Detail::omit);
      if (!std::holds_alternative<Chosen>(second)) continue;
      for (const PlacementRequest& member : groups_[i].members) {
        doubtful_[member.demand.vm] = std::get<NoCandidate>(choices_[i].result);
      }
      take(i, std::get<Chosen>(second).node, mode);
    }
  }

  // Returns whether the group has no node, and the rest of its affinity group is on a drained one.
  // A relocation neither preempts nor relaxes a constraint, so they would not follow it anywhere.
  [[nodiscard]] bool is_left_on_drained_node(std::size_t i) const {
    if (choices_[i].node()) return false;
    const PlacementRequest& leader = groups_[i].members.front();
    const auto node = drained_node_of_group(leader);
    return node && !is_split(leader.relations->group, *node);
  }

  // A VM that has no other node starts beside the members that remain on a drained node.
  void place_on_drained_nodes() {
    for (std::size_t i = 0; i < groups_.size(); ++i) {
      if (choices_[i].node() || groups_[i].impossible) continue;
      const PlacementRequest& leader = groups_[i].members.front();
      const auto node = drained_node_of_group(leader);
      if (!node) continue;
      // The drain would stop it again and again, to follow the others to a node where it fails.
      const bool fails = !leader.state->failures.starts.nodes.empty();
      if (fails && leader.demand.cause == Cause::maintenance &&
          is_split(leader.relations->group, *node))
        continue;
      for (const VmId& id : leader.relations->group) input_.assignments.stays(id);
      PlacementGroup group = without_waits_for_group(groups_[i]);
      PlacementNode target(state_, *node, input_.now);
      target.excluded.reset();
      const Mode mode = group.guaranteed() && group.ran_before() ? Mode::degraded : Mode::normal;
      if (group_fitness(input_, group, checked_members(input_, group), target, mode, Detail::omit)
              .reason) {
        continue;
      }
      groups_[i] = std::move(group);
      take(i, *node, mode);
    }
  }

  // Returns the requested members of the group, as they were before await_group().
  [[nodiscard]] PlacementGroup without_waits_for_group(const PlacementGroup& group) const {
    std::vector<PlacementRequest> members = group.members;
    std::erase_if(members, [](const PlacementRequest& one) { return one.companion; });
    for (PlacementRequest& one : members) {
      const auto own = own_waits_.find(one.demand.vm);
      if (own != own_waits_.end()) one.demand.wait_reason = own->second;
    }
    return make_group(std::move(members));
  }

  [[nodiscard]] bool has_unplaced(const std::vector<std::size_t>& groups) const {
    return std::any_of(groups.begin(), groups.end(),
                       [&](std::size_t i) { return !choices_[i].node(); });
  }

  // Returns whether an unplaced group would get enough memory if all preemptible VMs and all less
  // important groups gave up theirs. This cheap test avoids the search when the cluster is simply
  // full.
  [[nodiscard]] bool may_benefit_from_search(const std::vector<std::size_t>& chosen,
                                             Mode mode) const {
    Demand room;
    for (const PlacementNode& node : input_.nodes) {
      if (!node.excluded) room.add({input_.capacity.of(node.id).memory_free(mode), 0});
    }
    const auto add_memory_of = [&](const VmState& vm) {
      for (std::size_t n = 0; n < vm.holders.size(); ++n) room.add(vm.size);
    };
    for (const auto& [id, vm] : state_.vms) {
      if (!vm.holders.empty() && is_preemptible(state_, input_.relations, id)) add_memory_of(vm);
    }
    for (const std::size_t i : chosen) {
      for (const PlacementRequest& member : groups_[i].members) add_memory_of(*member.state);
    }
    return std::any_of(chosen.rbegin(), chosen.rend(), [&](std::size_t i) {
      const std::uint64_t memory = groups_[i].need.memory;
      if (!choices_[i].node()) return memory <= room.memory;
      room.add({memory, 0});
      return false;
    });
  }

  // If the search for all groups reaches its limit, the placed groups keep their nodes and a second
  // search covers only the others. A VM that needs a preemption thus does not wait because the full
  // problem is too hard.
  void search_for(std::vector<std::size_t> chosen, Mode mode) {
    if (!may_benefit_from_search(chosen, mode) || search_among(chosen, mode)) return;
    std::erase_if(chosen, [this](std::size_t i) { return choices_[i].node().has_value(); });
    auto leaving = preempted_;
    search_among(chosen, mode);
    preempted_.merge(leaving);  // keeps the earlier preemptions on the other nodes
  }

  // Replaces the greedy result if the search places a different set of groups. Otherwise the greedy
  // result is kept, because it honors the preferences. Returns false if the search reached its
  // limit.
  bool search_among(const std::vector<std::size_t>& chosen, Mode mode) {
    std::vector<std::optional<NodeId>> places;
    std::vector<const PlacementGroup*> groups;
    for (const std::size_t i : chosen) {
      places.push_back(choices_[i].node());
      groups.push_back(&groups_[i]);
      give_back(i);
    }
    auto found = search_placement(input_, groups, mode, kSearchSteps, places_taken());
    const auto alike = [](const auto& a, const auto& b) { return a.has_value() == b.has_value(); };
    if (found && !std::equal(places.begin(), places.end(), found->node_of.begin(), alike)) {
      places = std::move(found->node_of);
      preempted_ = std::move(found->preempted);
      searched_ = true;
    }
    for (std::size_t n = 0; n < chosen.size(); ++n) {
      if (places[n]) take(chosen[n], *places[n], mode);
    }
    return found.has_value();
  }

  [[nodiscard]] std::map<VmId, NodeId> places_taken() const {
    std::map<VmId, NodeId> places;
    for (std::size_t i = 0; i < groups_.size(); ++i) {
      const auto node = choices_[i].node();
      if (!node) continue;
      for (const PlacementRequest& member : groups_[i].members) places[member.demand.vm] = *node;
    }
    return places;
  }

  // VMs that ran before may use overcommit.degraded_memory, because a slow VM is better than none.
  void place_degraded(const std::vector<std::size_t>& guaranteed) {
    const Overcommit& factor = state_.config.cluster.overcommit;
    if (factor.degraded_memory <= factor.memory) return;
    std::vector<std::size_t> before;
    for (const std::size_t i : guaranteed) {
      if (groups_[i].ran_before()) before.push_back(i);
    }
    place(before, Mode::degraded);
    if (!has_unplaced(before)) return;
    // New starts get only what is left afterwards.
    for (const std::size_t i : guaranteed) {
      if (!groups_[i].ran_before()) give_back(i);
    }
    search_for(before, Mode::degraded);
  }

  // ---- building the result ---------------------------------------------------------------------

  void record_result(const PlacementGroup& group, const Choice& choice) {
    std::visit(overloaded{[&](const Chosen& chosen) {
                            for (const PlacementRequest& member : group.members) {
                              record_result(member, chosen.node, choice.mode);
                            }
                          },
                          [&](const NoCandidate& none) {
                            for (const PlacementRequest& member : group.members)
                              add_result(member, none);
                          }},
               choice.result);
  }

  void record_result(const PlacementRequest& member, NodeId node, Mode mode) {
    if (member.lost_holder) {
      wait(member, node, WaitKind::fencing,
           notice::start_waits_for_fencing(node_name(state_, *member.lost_holder)));
    } else if (member.demand.wait_reason) {
      wait(member, node, WaitKind::delayed, *member.demand.wait_reason);
    } else if (member.companion) {
      return;
    } else if (const auto* failure = delaying_failure(state_, *member.state, node, input_.now)) {
      wait(member, node, WaitKind::delayed, describe(failure->error, {}));
    } else if (searched_ && !reserve_immediately(member, node, mode)) {
      const auto victims = preempted_.find(node);
      wait(member, node, WaitKind::preemption, notice::start_waits_for_preemption(),
           victims == preempted_.end() ? std::vector<VmId>{} : victims->second);
    } else if (auto held = vm_storage().held_elsewhere(state_, *member.state, node, VmRun::next)) {
      wait(member, node, WaitKind::delayed, std::move(*held));
    } else {
      start_or_queue(member, node);
    }
  }

  // Reserves capacity and returns true if the VM fits before any VM is preempted.
  bool reserve_immediately(const PlacementRequest& member, NodeId node, Mode mode) {
    const Assignments now(state_);
    const VmId& vm = member.demand.vm;
    if (relation_exclusion(state_, *member.relations, now, vm, node, Detail::omit)) return false;
    Demand need;
    need.add(counted_size(member, node));
    if (room_exclusion(node, present_.of(node), need, Detail::omit, mode)) return false;
    present_.reserve(counted_size(member, node), node);
    return true;
  }

  void start_or_queue(const PlacementRequest& member, NodeId node) {
    const auto& limit = state_.config.cluster.parallel_starts_per_node;
    std::uint32_t& starting = starting_[node];
    if (limit && starting >= *limit) {
      wait(member, node, WaitKind::start_limit,
           notice::start_waits_for_slot(node_name(state_, node), starting));
      return;
    }
    ++starting;
    add_result(member, Chosen{node});
  }

  void wait(const PlacementRequest& member, NodeId node, WaitKind kind, Notice reason,
            std::vector<VmId> preempts = {}) {
    add_result(member, Waits{node, kind, std::move(reason), std::move(preempts)});
  }

  void add_result(const PlacementRequest& member, std::variant<Chosen, Waits, NoCandidate> result) {
    if (member.companion) return;
    result_.push_back({member.demand.vm, member.demand.cause, std::move(result)});
    if (auto reasons = doubtful_.extract(member.demand.vm))
      result_.back().doubtful = reasons.mapped();
  }

  const ClusterState& state_;
  const Detail detail_;
  PlacementInput input_;
  Capacity present_;  // the current usage, plus the VMs of this plan that start immediately
  FlatMap<NodeId, std::uint32_t> starting_;
  std::map<VmId, PlacementRequest> requests_;
  std::map<VmId, Placement> undeclared_;
  std::map<VmId, NoCandidate> doubtful_;
  std::map<VmId, std::optional<Notice>> own_waits_;  // that await_group() has replaced
  std::vector<PlacementGroup> groups_;
  std::vector<Choice> choices_;  // by group
  bool searched_ = false;        // the exact search was used, so starts may need preemptions
  std::map<NodeId, std::vector<VmId>> preempted_;
  std::vector<Placement> result_;
};

}  // namespace

std::variant<Chosen, NoCandidate> place(const PlacementInput& input, const StartDemand& demand) {
  const auto group = group_for(input, demand);
  if (!group) return undeclared_vm();
  return choose(input, *group, Mode::normal, Detail::full);
}

std::optional<NoCandidate> check_place(const PlacementInput& input, const StartDemand& demand,
                                       NodeId node) {
  const auto group = group_for(input, demand);
  if (!group) return undeclared_vm();
  if (group->impossible) return NoCandidate{group->impossible, {}};
  const auto target = std::ranges::find(input.nodes, node, &PlacementNode::id);
  if (target == input.nodes.end()) return NoCandidate{};
  const std::vector<PlacementVm> vms = checked_members(input, *group);
  auto exclusion = group_fitness(input, *group, vms, *target, Mode::normal, Detail::full).reason;
  if (!exclusion) return std::nullopt;
  return NoCandidate{std::nullopt, {std::move(*exclusion)}};
}

std::vector<Placement> plan_starts(const ClusterState& state,
                                   const std::vector<StartDemand>& demands, ClusterTime now,
                                   Detail detail) {
  return Plan(state, now, detail).run(demands);
}

}  // namespace clusterd

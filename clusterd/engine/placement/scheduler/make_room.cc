#include "clusterd/engine/placement/scheduler/make_room.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <set>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/room_model.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/room.h"

namespace clusterd {
namespace {

// The work limit of all searches in one plan. It takes a few milliseconds.
constexpr std::uint64_t kRoomSteps = 400'000;
// The number of VMs for which one plan searches. Less important ones follow in later plans.
constexpr std::size_t kMaxRoomSearches = 32;
// The number of starts without a node, and of starts with one, that a joint search places.
constexpr std::size_t kMaxJointStarts = 8;

std::uint32_t claimed_migrations(const VmState& vm, ClusterTime now) {
  return now < vm.migration.room.until ? vm.migration.room.migrations : 0;
}

// A placement or a relocation of the plan.
struct RoomEntry {
  RoomRequest request;
  std::variant<Chosen, Waits, NoCandidate>* result = nullptr;
  bool needs_room = false;
};

// Returns whether the VM itself could move, but no node accepts it.
bool lacks_node(const std::variant<Chosen, Waits, NoCandidate>& result) {
  const auto* none = std::get_if<NoCandidate>(&result);
  return none != nullptr && !none->reason;
}

class RoomPlanner {
 public:
  RoomPlanner(const ClusterState& state, ClusterTime now, std::vector<Placement>& placements,
              std::vector<Relocation>& relocations)
      : state_(state), now_(now), input_(state, now), relocations_(relocations) {
    for (Placement& one : placements) entries_.push_back({{one.vm, one.cause, {}}, &one.result});
    required_ = entries_.size();
    for (Relocation& one : relocations) {
      entries_.push_back(
          {{one.vm, one.cause, one.from.node, one.live, one.gathering}, &one.result});
      if (one.cause != Cause::failback) required_ = entries_.size();
    }
  }

  RoomPlan run() {
    if (!find_needs()) return std::move(plan_);
    model_ = std::make_unique<RoomModel>(input_, pinned_vms(), Outages::last);
    std::size_t next = 0;
    std::optional<Found> first;
    for (std::size_t i = 0; i < entries_.size(); ++i) {
      // Until a migration has begun for a VM, all VMs that fit directly take precedence.
      const bool claims = has_claim(entries_[i]);
      while (!first && (claims || i == required_) && next <= i) first = search(entries_[next++]);
      if (!first && claims) first = search_beyond_outages(i);
      if (first) give_way(entries_[i], *first);
      keep_fallbacks(entries_[i]);
      count(entries_[i]);
    }
    if (first) accept(*first);
    while (next < required_) {
      if (const auto found = search(entries_[next++])) accept(*found);
    }
    // A displaced start is first placed again, because it may fit elsewhere at once.
    if (plan_.displaced.empty()) plan_jointly();
    if (step_) {
      std::erase_if(relocations_, [&](const Relocation& one) { return one.vm == step_->vm; });
      relocations_.push_back(std::move(*step_));
    }
    return std::move(plan_);
  }

 private:
  struct Found {
    RoomEntry* entry = nullptr;
    MoveGoal goal;
    MovePlan plan;
  };

  [[nodiscard]] bool has_claim(const RoomEntry& entry) const {
    return entry.needs_room && claimed_migrations(state_.vms.at(entry.request.vm), now_) != 0;
  }

  // As for a preemption, the VM of a lost node gets room only after that node is confirmed dead.
  // Until then, no relocation gets room either, because the recovery might need it (R27).
  [[nodiscard]] bool is_served(const RoomRequest& request, const VmState& vm) const {
    if (request.from) {
      const bool required = empties_node(request.cause) || request.cause == Cause::placement_rule;
      return required && !recovery_due_;
    }
    return vm.holders.empty() && !is_preemptible(state_, input_.relations, request.vm);
  }

  // Marks the entries that need room, and returns whether there are any.
  bool find_needs() {
    for (const auto& [host, vms] : state_.vms.holders()) {
      recovery_due_ = recovery_due_ || is_lost(state_, host);
    }
    // Migrations create no capacity, so this test spares a full cluster the search.
    Demand free;
    for (const PlacementNode& node : input_.nodes) {
      if (!accepts_vms(node, Outages::pass)) continue;
      free.add({input_.capacity.of(node.id).memory_free(Mode::degraded), 0});
    }
    for (const auto& [id, vm] : state_.vms) {
      if (vm.holders.empty()) continue;
      if (vm.operation || is_preemptible(state_, input_.relations, id)) free.add(vm.size);
    }
    for (RoomEntry& entry : entries_) {
      if (!lacks_node(*entry.result)) continue;
      const VmState& vm = state_.vms.at(entry.request.vm);
      if (!is_served(entry.request, vm) || vm.size.memory > free.memory) continue;
      const std::uint32_t claimed = claimed_migrations(vm, now_);
      if (claimed != 0) keep_earliest(plan_.next, vm.migration.room.until);
      if (claimed >= kMaxRoomMigrations) continue;
      entry.needs_room = true;
      blocked_.insert(entry.request.vm);
    }
    return !blocked_.empty();
  }

  // Returns the VMs that have to leave their node and cannot do so now.
  [[nodiscard]] std::set<VmId> pinned_vms() const {
    std::set<VmId> pinned;
    for (const Relocation& one : relocations_) {
      if (one.cause != Cause::failback && !std::holds_alternative<Chosen>(one.result)) {
        pinned.insert(one.vm);
      }
    }
    return pinned;
  }

  // Adds a VM that has a node to the model. A failback follows when the room has been used.
  void count(const RoomEntry& entry) {
    if (entry.request.cause == Cause::failback) return;
    if (const auto* chosen = std::get_if<Chosen>(entry.result)) {
      model_->arrive(entry.request, chosen->node, true);
    } else if (const auto* waits = std::get_if<Waits>(entry.result)) {
      if (waits->kind == WaitKind::room) return;
      for (const VmId& victim : waits->preempts) model_->remove(victim);
      const bool soon = waits->kind == WaitKind::start_limit || waits->kind == WaitKind::preemption;
      model_->arrive(entry.request, waits->node, soon);
    }
  }

  [[nodiscard]] bool would_spoil(const RoomRequest& request, NodeId node, const Found& found) {
    BinLayout& layout = model_->layout();
    const BinLayout::Index item = model_->arrive(request, node, false);
    const bool spoils = !is_feasible(layout, found.goal, found.plan);
    layout.put(item, kNoBin);
    return spoils;
  }

  // Makes a less important VM wait if it would take the room that is being made.
  void give_way(RoomEntry& entry, const Found& found) {
    const auto* chosen = std::get_if<Chosen>(entry.result);
    const auto* waits = std::get_if<Waits>(entry.result);
    if (chosen == nullptr && waits == nullptr) return;
    const NodeId node = chosen != nullptr ? chosen->node : waits->node;
    if (!would_spoil(entry.request, node, found)) return;
    const std::string& name = state_.vms.at(found.entry->request.vm).name;
    *entry.result = Waits{node, WaitKind::room, notice::room_kept(name), {}};
    if (entry.request.from) return;
    KeptNodes& kept = plan_.displaced[entry.request.vm];
    kept.vm = name;
    for (const PlacementNode& other : input_.nodes) {
      if (would_spoil(entry.request, other.id, found)) kept.nodes.insert(other.id);
    }
  }

  // A start may have given up its node for the migration in progress. It gets that node back if the
  // migration fails, so no less important start may take the rest of the node meanwhile.
  void keep_fallbacks(RoomEntry& entry) {
    const std::optional<Move> open = model_->open_move();
    if (!open || entry.request.from) return;
    BinLayout& layout = model_->layout();
    const BinLayout::Index bin = layout.bin_of(open->item);
    layout.put(open->item, kNoBin);
    if (direct_node(*entry.result) && fallback_) give_way(entry, *fallback_);
    if (entry.needs_room && !fallback_) {
      const MoveGoal goal = model_->goal(entry.request, blocked_);
      const auto target = std::ranges::find(goal.targets, open->to, &MoveGoal::Target::bin);
      if (target != goal.targets.end() && is_feasible(layout, goal, {{}, *target})) {
        fallback_ = Found{&entry, goal, {{}, *target}};
      }
    }
    layout.put(open->item, bin);
  }

  std::optional<Found> search(RoomEntry& entry) {
    if (!entry.needs_room || !blocked_.contains(entry.request.vm)) return std::nullopt;
    if (searches_ == kMaxRoomSearches) return std::nullopt;
    MoveGoal goal = model_->goal(entry.request, blocked_);
    if (goal.targets.empty()) return std::nullopt;
    ++searches_;
    auto plan = model_->search(goal, steps_);
    // Without migrations, the VM only waits for an unrelated operation to end.
    if (!plan || (plan->moves.empty() && !planned_ && !has_claim(entry))) return std::nullopt;
    return Found{&entry, std::move(goal), std::move(*plan)};
  }

  // Searches again on the assumption that all daemons and hypervisors return, so that a restart
  // does not give away the room that has been made. Keeps that model if it finds a plan.
  std::optional<Found> search_beyond_outages(std::size_t entry) {
    const RoomClaim& claim = state_.vms.at(entries_[entry].request.vm).migration.room;
    const ClusterTime end = claim.until + (kRoomOutageTimeout - kRoomClaimTimeout);
    if (end <= now_ || searches_ == kMaxRoomSearches) return std::nullopt;
    auto present =
        std::exchange(model_, std::make_unique<RoomModel>(input_, pinned_vms(), Outages::pass));
    for (std::size_t i = 0; i < entry; ++i) count(entries_[i]);
    auto found = search(entries_[entry]);
    if (found) {
      keep_earliest(plan_.next, end);
      fallback_.reset();  // its items belong to the other model
    } else {
      model_ = std::move(present);
    }
    return found;
  }

  [[nodiscard]] Notice progress(const std::vector<Move>& moves) const {
    std::vector<Notice> migrations;
    for (const Move& move : moves) {
      migrations.push_back(notice::room_migration(state_.vms.at(model_->vm_of(move.item)).name,
                                                  node_name(state_, model_->node_of(move.to))));
    }
    return migrations.empty() ? notice::room_almost_made() : notice::room_planned(migrations);
  }

  // Carries the plan out in the model, so that the searches for less important VMs respect it.
  void accept(const Found& found) {
    BinLayout& layout = model_->layout();
    const RoomRequest& request = found.entry->request;
    if (!std::exchange(planned_, true) && !found.plan.moves.empty()) {
      begin(found.plan.moves.front(), request.vm);
    }
    for (const Move& move : found.plan.moves) layout.put(move.item, move.to);
    const Waits waits{
        model_->node_of(found.plan.target.bin), WaitKind::room, progress(found.plan.moves), {}};
    for (const BinLayout::Index item : found.goal.items) {
      const VmId& vm = model_->vm_of(item);
      model_->remove(vm);
      layout.put(item, found.plan.target.bin);
      layout.pin(item);
      blocked_.erase(vm);
      for (RoomEntry& entry : entries_) {
        if (entry.needs_room && entry.request.vm == vm) *entry.result = waits;
      }
    }
    if (request.cause != Cause::placement_rule) return;
    // Either VM of a pair can repair their rule, and room for one is enough.
    const VmRelations& relations = input_.relations.of(request.vm);
    for (const RoomEntry& entry : entries_) {
      const VmId& other = entry.request.vm;
      const bool related = std::ranges::binary_search(relations.apart, other) ||
                           std::ranges::binary_search(relations.group, other);
      if (related && entry.request.cause == Cause::placement_rule) blocked_.erase(other);
    }
  }

  // ---- the joint search ------------------------------------------------------------------------

  // The starts that a joint search places, each list by importance.
  struct JointStarts {
    std::vector<RoomEntry*> unplaced;
    std::vector<RoomEntry*> placed;  // directly, or after the migrations planned so far
  };

  // Returns no starts if the search would delay a recovery or a restart for a new VM.
  JointStarts joint_starts() {
    JointStarts starts;
    std::vector<RoomEntry*> direct;
    for (RoomEntry& entry : entries_) {
      const VmState& vm = state_.vms.at(entry.request.vm);
      if (entry.request.from || !is_served(entry.request, vm)) continue;
      if (direct_node(*entry.result)) {
        if (!vm_storage().keeping_node(state_, vm)) direct.push_back(&entry);
      } else if (entry.needs_room) {
        (lacks_node(*entry.result) ? starts.unplaced : starts.placed).push_back(&entry);
      }
    }
    const auto is_new = [](const RoomEntry* one) { return one->request.cause == Cause::desired; };
    if (starts.unplaced.empty() || starts.placed.size() > kMaxJointStarts) return {};
    if (std::ranges::all_of(starts.unplaced, is_new)) {
      if (!std::ranges::all_of(starts.placed, is_new)) return {};
      std::erase_if(direct, std::not_fn(is_new));
    } else {
      std::erase_if(starts.unplaced, is_new);
    }
    starts.unplaced.resize(std::min(starts.unplaced.size(), kMaxJointStarts));
    // The starts on the nodes that an unplaced VM can use are the most likely to be in its way.
    std::set<NodeId> wanted;
    for (const RoomEntry* entry : starts.unplaced) {
      for (const MoveGoal::Target& target : model_->goal(entry->request, blocked_).targets) {
        wanted.insert(model_->node_of(target.bin));
      }
    }
    if (wanted.empty()) return {};
    std::stable_partition(direct.begin(), direct.end(), [&](const RoomEntry* entry) {
      return wanted.contains(*direct_node(*entry->result));
    });
    direct.resize(std::min(direct.size(), kMaxJointStarts - starts.placed.size()));
    starts.placed.insert(starts.placed.end(), direct.begin(), direct.end());
    return starts;
  }

  // Returns the goal of a start, with the node that it has first. Returns nullopt if one of `goals`
  // already includes the VM, as a member of its affinity group.
  std::optional<JointGoal> joint_goal(const RoomEntry& entry, const std::vector<JointGoal>& goals) {
    for (const JointGoal& other : goals) {
      if (includes(other.goal, entry)) return std::nullopt;
    }
    JointGoal one{model_->goal(entry.request, blocked_)};
    const auto node = direct_node(*entry.result);
    if (!node) return one;
    std::vector<MoveGoal::Target>& targets = one.goal.targets;
    const BinLayout::Index bin = model_->bin_of(*node);
    auto own = std::ranges::find(targets, bin, &MoveGoal::Target::bin);
    if (own == targets.end()) own = targets.insert(own, {bin, 0});
    std::rotate(targets.begin(), own, own + 1);
    one.fits = true;
    return one;
  }

  [[nodiscard]] bool includes(const MoveGoal& goal, const RoomEntry& entry) const {
    return std::ranges::any_of(
        goal.items, [&](BinLayout::Index item) { return model_->vm_of(item) == entry.request.vm; });
  }

  // Searches for migrations after which further starts fit together with all that have a node.
  void plan_jointly() {
    const JointStarts starts = joint_starts();
    if (starts.placed.empty()) return;
    model_ = std::make_unique<RoomModel>(input_, pinned_vms(), Outages::last);
    for (RoomEntry& entry : entries_) {
      if (std::ranges::count(starts.placed, &entry) == 0) count(entry);
    }
    std::vector<JointGoal> goals;
    std::uint32_t used = 0;  // the migrations that have begun for the goals
    const auto claims = [&](const RoomEntry* entry) {
      return claimed_migrations(state_.vms.at(entry->request.vm), now_);
    };
    for (const RoomEntry* entry : starts.placed) {
      if (auto one = joint_goal(*entry, goals)) goals.push_back(std::move(*one));
      used += claims(entry);
    }
    std::optional<JointPlan> plan;
    const RoomEntry* first = nullptr;
    std::uint64_t steps = kRoomSteps;
    for (const RoomEntry* entry : starts.unplaced) {
      auto one = joint_goal(*entry, goals);
      if (!one) continue;
      // The goal without a node comes first, so that only the starts in its way change nodes.
      goals.insert(goals.begin(), std::move(*one));
      const auto left = saturating_sub(kMaxJointMigrations, used + claims(entry));
      if (auto found = model_->search(goals, left, steps)) {
        plan = std::move(found);
        used += claims(entry);
        if (first == nullptr) first = entry;
      } else {
        goals.erase(goals.begin());
      }
    }
    if (plan) accept(goals, *plan, first->request.vm);
  }

  // Replaces the results of the starts, unless no migration runs or can begin now: a start that
  // fits must not wait for anything else. Starts that do not disturb the plan go ahead.
  void accept(const std::vector<JointGoal>& goals, const JointPlan& plan, const VmId& waiting) {
    std::optional<Relocation> earlier = std::exchange(step_, std::nullopt);
    if (!plan.moves.empty()) begin(plan.moves.front(), waiting);
    if (!step_ && !model_->open_move()) {
      step_ = std::move(earlier);
      return;
    }
    BinLayout& layout = model_->layout();
    for (std::size_t i = 0; i < goals.size(); ++i) {
      const MoveGoal& goal = goals[i].goal;
      const BinLayout::Index bin = plan.targets[i].bin;
      if (goals[i].fits && bin == goal.targets.front().bin) {
        for (const BinLayout::Index item : goal.items) layout.put(item, bin);
        if (is_feasible(layout, plan.moves)) continue;
        for (const BinLayout::Index item : goal.items) layout.put(item, kNoBin);
      }
      for (RoomEntry& entry : entries_) {
        if (entry.request.from || !includes(goal, entry)) continue;
        Notice reason = progress(plan.moves);
        if (const auto node = direct_node(*entry.result)) {
          reason =
              notice::room_shared(state_.vms.at(waiting).name, node_name(state_, *node), reason);
        }
        *entry.result = Waits{model_->node_of(bin), WaitKind::room, std::move(reason), {}};
      }
    }
  }

  // ---- beginning a migration -------------------------------------------------------------------

  // Returns whether another migration makes room, or uses one of the two nodes.
  [[nodiscard]] bool must_wait(NodeId from, NodeId to) const {
    const auto is_used = [&](NodeId node) { return node == from || node == to; };
    for (const auto& [id, vm] : state_.vms.in(VmSet::busy)) {
      const auto& open = vm.operation;
      if (!open || !is_migration(open->kind) || open->unknown) continue;
      if (synced_member(state_, open->executor.node) == nullptr) continue;
      if (open->cause == Cause::make_room || is_used(open->executor.node) ||
          is_used(open->migration->target.node)) {
        return true;
      }
    }
    return std::ranges::any_of(relocations_, [&](const Relocation& one) {
      const auto* chosen = std::get_if<Chosen>(&one.result);
      return chosen != nullptr && (is_used(one.from.node) || is_used(chosen->node));
    });
  }

  // Plans the move, unless it depends on an operation or an outage that has not ended yet.
  void begin(const Move& move, const VmId& waiting) {
    const VmId& id = model_->vm_of(move.item);
    const VmState& vm = state_.vms.at(id);
    const auto host = active_on(vm);
    const NodeId to = model_->node_of(move.to);
    if (vm.migration.problem && vm.migration.next > now_) {
      keep_earliest(plan_.next, vm.migration.next);
      return;
    }
    if (!host || live_migration_blocker(state_, id) || must_wait(host->node, to)) return;
    if (check_destination(state_, id, to, now_, Cause::make_room)) return;
    step_ = Relocation{id, *host, Cause::make_room, true, Chosen{to}};
    step_->room_for = waiting;
  }

  const ClusterState& state_;
  const ClusterTime now_;
  const PlacementInput input_;
  std::vector<Relocation>& relocations_;
  std::vector<RoomEntry> entries_;  // the starts, then the relocations
  std::size_t required_ = 0;        // the number of entries before the failbacks at the end
  std::set<VmId> blocked_;          // the VMs that need room and have no plan yet
  std::unique_ptr<RoomModel> model_;
  std::uint64_t steps_ = kRoomSteps;
  std::size_t searches_ = 0;
  bool recovery_due_ = false;      // a lost node holds VMs
  bool planned_ = false;           // room is being made for at least one VM
  std::optional<Found> fallback_;  // see keep_fallbacks()
  std::optional<Relocation> step_;
  RoomPlan plan_;
};

}  // namespace

RoomPlan make_room(const ClusterState& state, ClusterTime now, std::vector<Placement>& placements,
                   std::vector<Relocation>& relocations) {
  const auto is_blocked = [](const auto& one) { return lacks_node(one.result); };
  if (std::ranges::none_of(placements, is_blocked) &&
      std::ranges::none_of(relocations, is_blocked)) {
    return {};
  }
  return RoomPlanner(state, now, placements, relocations).run();
}

void claim_room(const ClusterState& state, VmState& waiting) {
  waiting.migration.room = {claimed_migrations(waiting, state.time) + 1,
                            state.time + kRoomClaimTimeout};
}

}  // namespace clusterd

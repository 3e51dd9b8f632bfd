#include "clusterd/engine/placement/scheduler/room_model.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/placement_detail.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/storage/vm_storage.h"

namespace clusterd {
namespace {

// Limits the size, so that no sum wraps.
PackingSize layout_size(std::uint64_t memory, std::uint64_t vcpus) {
  constexpr std::uint64_t kLimit = 1ULL << 50;
  return {std::min(memory, kLimit), std::min(vcpus, kLimit)};
}

std::vector<PackingSize> node_capacities(const PlacementInput& input) {
  std::vector<PackingSize> capacities;
  for (const PlacementNode& node : input.nodes) {
    const NodeCapacity capacity = input.capacity.of(node.id);
    const Resources fixed = secondaries_on(input.state, node.id);  // they are no items
    capacities.push_back(layout_size(saturating_sub(capacity.memory, fixed.memory),
                                     saturating_sub(capacity.vcpus, fixed.vcpus)));
  }
  return capacities;
}

}  // namespace

bool accepts_vms(const PlacementNode& node, Outages outages) {
  if (!node.excluded) return true;
  const ExclusionKind kind = node.excluded->kind;
  return outages == Outages::pass && !node.state->maintenance &&
         (kind == ExclusionKind::daemon_down || kind == ExclusionKind::not_synced ||
          kind == ExclusionKind::inventory || kind == ExclusionKind::hypervisor);
}

RoomModel::RoomModel(const PlacementInput& input, std::set<VmId> pinned, Outages outages)
    : input_(input),
      pinned_(std::move(pinned)),
      outages_(outages),
      layout_(node_capacities(input)) {
  for (const auto& [id, vm] : input.state.vms) read_vm(id, vm);
}

RoomModel::Index RoomModel::bin_of(NodeId node) const {
  const auto found = std::ranges::lower_bound(input_.nodes, node, {}, &PlacementNode::id);
  return static_cast<Index>(found - input_.nodes.begin());
}

bool RoomModel::is_available(const NodeBoot& host) const {
  const ClusterState& state = input_.state;
  if (outages_ == Outages::pass) return !is_lost(state, host);
  return synced_member(state, host.node) != nullptr && in_view(state, host);
}

// Returns whether the operation is expected to end soon, and with success.
bool RoomModel::is_progressing(const VmOperation& operation) const {
  return is_available(operation.executor) &&
         (outages_ == Outages::pass || (!operation.unknown && input_.now <= operation.deadline));
}

// A member of an affinity group stays, because its group would be split between two migrations.
// A failed migration only delays the VM, so that the room made so far is not given away meanwhile.
bool RoomModel::is_movable(const VmId& id, const VmState& vm) const {
  const ClusterState& state = input_.state;
  if (!should_run(vm) || vm.restart_requested || vm.hold || is_replicable(vm)) return false;
  if (vm.migration.abandoned) return false;
  if (vm.stale_target && !is_progressing(*vm.stale_target)) return false;
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return false;
  const auto* policy = effective_value(state.config, *declaration, &VmPolicy::migration);
  if (policy != nullptr && *policy != MigrationPolicy::live) return false;
  if (has_transient_disk(effective_domain(vm, *declaration).devices)) return false;
  if (pinned_.contains(id) || !input_.relations.of(id).group.empty()) return false;
  return !is_migrating_out(vm) && !overlay_blocker(state, id);
}

void RoomModel::read_vm(const VmId& id, const VmState& vm) {
  const ClusterState& state = input_.state;
  if (vm.operation && is_progressing(*vm.operation)) {
    const VmOperation& operation = *vm.operation;
    const VmOpKind kind = operation.kind;
    if (kind == VmOpKind::stop && (!should_run(vm) || operation.cause == Cause::preempted)) return;
    if (kind == VmOpKind::start || kind == VmOpKind::migrate || kind == VmOpKind::migrate_finish) {
      const NodeBoot& to = operation.migration ? operation.migration->target : operation.executor;
      const Index item = add(id, vm.size, bin_of(to.node), is_movable(id, vm));
      if (operation.cause == Cause::make_room) open_move_ = Move{item, bin_of(to.node)};
      return;
    }
  }
  for (const auto& [host, observed] : vm.holders) {
    if (is_dead(state, host)) continue;
    const bool settled = !vm.operation && vm.holders.size() == 1 &&
                         observed.state == DomainState::running && is_available(host);
    add(id, vm.size, bin_of(host.node), settled && is_movable(id, vm));
  }
}

RoomModel::Index RoomModel::add(const VmId& id, const Resources& size, Index bin, bool movable) {
  const ClusterState& state = input_.state;
  const VmState& vm = state.vms.at(id);
  const bool evictable =
      should_run(vm) && vm.next_stop <= input_.now && is_preemptible(state, input_.relations, id);
  const Index item = layout_.add({layout_size(size.memory, size.vcpus), movable, evictable}, bin);
  const auto separate = [&](const VmId& other, Index by) {
    const auto [first, last] = items_.equal_range(other);
    for (auto entry = first; entry != last; ++entry) layout_.separate(item, entry->second, by);
  };
  const VmRelations& relations = input_.relations.of(id);
  for (const VmId& other : relations.apart) separate(other, 0);
  for (const auto& [other, label] : relations.apart_by) separate(other, partition(label));
  vms_.push_back(id);
  items_.emplace_hint(items_.end(), id, item);
  return item;
}

RoomModel::Index RoomModel::partition(const std::string& label) {
  if (const auto known = partitions_.find(label); known != partitions_.end()) return known->second;
  std::vector<Index> domains;
  for (const PlacementNode& node : input_.nodes) {
    Index first = 0;
    while (!in_same_domain(input_.state, label, node_of(first), node.id)) ++first;
    domains.push_back(first);
  }
  return partitions_[label] = layout_.add_partition(std::move(domains));
}

Resources RoomModel::size_of(const RoomRequest& request) const {
  const VmState& vm = input_.state.vms.at(request.vm);
  const auto rules = resolved(input_.state, vm);
  return rules ? size_on_target(vm, *rules, request.cause) : vm.size;
}

RoomModel::Index RoomModel::arrive(const RoomRequest& request, NodeId node, bool imminent) {
  if (imminent) remove(request.vm);
  const bool movable = imminent && is_movable(request.vm, input_.state.vms.at(request.vm));
  const Index item = add(request.vm, size_of(request), bin_of(node), movable);
  if (!imminent) layout_.pin(item);
  return item;
}

void RoomModel::remove(const VmId& vm) {
  const auto [first, last] = items_.equal_range(vm);
  for (auto entry = first; entry != last; ++entry) layout_.put(entry->second, kNoBin);
}

std::vector<RoomModel::Index> RoomModel::eligible_bins(const RoomRequest& request) const {
  const ClusterState& state = input_.state;
  const VmState& vm = state.vms.at(request.vm);
  const auto rules = resolved(state, vm);
  std::vector<Index> bins;
  if (!rules) return bins;
  const PlacementVm checked(state, vm, &*rules, request.from);
  const NodePurpose purpose = purpose_of_move(request.cause, request.live);
  for (Index bin = 0; bin < layout_.bins(); ++bin) {
    if (!accepts_vms(input_.nodes[bin], outages_)) continue;
    PlacementNode node = input_.nodes[bin];
    node.excluded.reset();
    const auto no = fitness(checked, node, purpose, Detail::omit, input_.tolerated).reason;
    // The copy that a failed migration has left on the node is being removed.
    if (no && (no->kind != ExclusionKind::migration || request.cause != Cause::make_room)) continue;
    // No VM migrates for a start that is expected to fail again.
    if (start_exclusion(state, vm, node.id, input_.now, Detail::omit)) continue;
    if (!request.from && !may_preempt_on(state, vm, node.id, input_.now)) continue;
    bins.push_back(bin);
  }
  return bins;
}

std::vector<RoomModel::Index> RoomModel::destinations(Index item) const {
  const ClusterState& state = input_.state;
  const VmState& vm = state.vms.at(vms_[item]);
  const auto rules = resolved(state, vm);
  if (!rules || rules->migration != MigrationPolicy::live) return {};
  const RoomRequest request{vms_[item], Cause::make_room, node_of(layout_.bin_of(item)), true};
  // The layout has one size for each item, but a VM that was enlarged needs more on its target.
  const Resources size = size_of(request);
  if (!layout_size(size.memory, size.vcpus).fits_in(layout_.item(item).size)) return {};
  std::vector<Index> bins = eligible_bins(request);
  std::erase_if(bins, [&](Index bin) {
    return vm_storage().held_elsewhere(state, vm, node_of(bin), VmRun::current).has_value();
  });
  const auto rank = [&](Index bin) {
    const PlacementNode& node = input_.nodes[bin];
    const bool backup = node.declaration && node.declaration->role == NodeRole::backup;
    return std::tuple(prefer_rank(rules->placement, node.state->name), backup,
                      ~input_.capacity.of(node.id).memory_free(), bin);
  };
  std::sort(bins.begin(), bins.end(), [&](Index a, Index b) { return rank(a) < rank(b); });
  // The target may be the cause of a failure, so each attempt begins with another one.
  if (!bins.empty()) {
    const auto first = static_cast<std::ptrdiff_t>(vm.migration.failed % bins.size());
    std::rotate(bins.begin(), bins.begin() + first, bins.end());
  }
  return bins;
}

std::pair<std::vector<VmId>, std::set<RoomModel::Index>> RoomModel::party_of(
    const RoomRequest& request, const std::set<VmId>& blocked) const {
  const ClusterState& state = input_.state;
  std::set<Index> anchors;
  if (request.cause == Cause::placement_rule) {
    if (request.gathering.to) anchors.insert(bin_of(*request.gathering.to));
    return {request.gathering.movers, anchors};
  }
  // As in placement, a VM follows its affinity group, or else needs room for all of it.
  std::vector<VmId> members{request.vm};
  for (const VmId& other : input_.relations.of(request.vm).group) {
    if (other == request.vm || !state.vms.contains(other)) continue;
    bool stays = false;
    const auto [first, last] = items_.equal_range(other);
    for (auto entry = first; entry != last; ++entry) {
      const Index bin = layout_.bin_of(entry->second);
      if (bin == kNoBin || input_.nodes[bin].state->loss || blocked.contains(other)) continue;
      anchors.insert(bin);
      stays = true;
    }
    if (!stays && should_run(state.vms.at(other))) members.push_back(other);
  }
  if (!anchors.empty()) members.resize(1);
  return {members, anchors};
}

MoveGoal RoomModel::goal(const RoomRequest& request, const std::set<VmId>& blocked) {
  const ClusterState& state = input_.state;
  const auto [members, anchors] = party_of(request, blocked);
  MoveGoal goal;
  goal.evicts = !request.from;
  std::vector<Index> bins = eligible_bins(request);
  bool degraded = !request.from;
  for (const VmId& member : members) {
    const auto from = request.from ? running_node(state, member) : std::nullopt;
    const RoomRequest part{member, request.cause, from ? from : request.from, request.live};
    const std::vector<Index> own = eligible_bins(part);
    std::erase_if(bins, [&](Index bin) { return !std::ranges::binary_search(own, bin); });
    const std::vector<VmId>& apart = input_.relations.of(member).apart;
    if (std::ranges::find_first_of(apart, members) != apart.end()) bins.clear();
    goal.items.push_back(add(member, size_of(part), kNoBin, false));
    goal.size = goal.size + layout_.item(goal.items.back()).size;
    degraded = degraded && (ended_with_node(request.cause) || ran_before(state.vms.at(member)));
  }
  for (const Index bin : bins) {
    if (node_of(bin) == request.from || (!anchors.empty() && !anchors.contains(bin))) continue;
    const NodeCapacity room = input_.capacity.of(node_of(bin));
    goal.targets.push_back({bin, degraded ? room.degraded_memory - room.memory : 0});
  }
  return goal;
}

bool RoomModel::has_failed(Index item) const {
  return input_.state.vms.at(vms_[item]).migration.failed != 0;
}

const std::vector<RoomModel::Index>& RoomModel::known_destinations(Index item) {
  const auto [entry, is_new] = bins_.try_emplace(item);
  if (is_new) entry->second = destinations(item);
  return entry->second;
}

std::optional<JointPlan> RoomModel::search(const std::vector<JointGoal>& goals,
                                           std::size_t max_moves, std::uint64_t& steps) {
  const std::vector<Index> none;
  const Destinations bins = [&](Index item) -> const std::vector<Index>& {
    return has_failed(item) ? none : known_destinations(item);
  };
  return find_joint_moves(layout_, goals, max_moves, bins, steps);
}

std::optional<MovePlan> RoomModel::search(const MoveGoal& goal, std::uint64_t& steps) {
  const std::vector<Index> none;
  bool retry = false;
  bool skipped = false;
  const Destinations bins = [&](Index item) -> const std::vector<Index>& {
    if (!retry && has_failed(item)) {
      skipped = true;
      return none;
    }
    return known_destinations(item);
  };
  auto plan = find_moves(layout_, goal, bins, steps);
  if (plan || !skipped) return plan;
  retry = true;
  return find_moves(layout_, goal, bins, steps);
}

}  // namespace clusterd

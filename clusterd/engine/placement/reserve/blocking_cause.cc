#include "clusterd/engine/placement/reserve/blocking_cause.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/packing_model.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/constraints/eligible_nodes.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/notices/reserve.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

// The failure of some nodes, from the point of view of one VM that it displaces.
class Displacement {
 public:
  using Index = PackingModel::Index;

  Displacement(const ClusterState& state, const std::vector<NodeId>& down, const VmId& vm,
               ClusterTime now)
      : state_(state),
        now_(now),
        rules_(with_changed_devices(state).value_or(state.config)),
        model_(state, now, ModelUse::proof, rules_, direct_nodes(plan_vms(state, now).placements)) {
    for (const NodeId node : down) lost_.push_back(model_.node(node).value());
    std::ranges::sort(lost_);
    displaced_ = model_.displaced(lost_);
    members_.push_back(model_.vm(vm).value());
    for (const Index other : model_.group(members_.front())) {
      if (other != members_.front() && contains(displaced_, other)) members_.push_back(other);
    }
  }

  // Returns the rule or the fault that keeps the VM off the node, regardless of free capacity.
  [[nodiscard]] std::optional<Notice> rule_against(NodeId id) const {
    const Index node = model_.node(id).value();
    for (const Index member : members_) {
      auto reason = model_.eligible(member, node) ? conflict(member, node) : unfitness(member, id);
      if (!reason) continue;
      if (member == members_.front()) return reason;
      return notice::excluded_group_member(name(member), *reason);
    }
    return separation_from_group(node);
  }

  // Returns why a node without such a rule has no room.
  [[nodiscard]] Notice lack_of_room(NodeId id) const {
    Demand need{.vms = members_.size()};
    for (const Index member : members_) {
      need.memory += model_.vms()[member].need.memory;
      need.vcpus += model_.vms()[member].need.vcpus;
    }
    const PackingSize room = model_.room(model_.node(id).value());
    const auto full =
        room_exclusion(id, {.memory = room.memory, .vcpus = room.vcpus}, need, Detail::full);
    return full ? describe(*full) : notice::reserve_node_contested();
  }

 private:
  [[nodiscard]] const VmState& state_of(Index vm) const {
    return state_.vms.at(model_.vms()[vm].id);
  }
  [[nodiscard]] const std::string& name(Index vm) const { return state_of(vm).name; }
  [[nodiscard]] std::string name_of_node(Index node) const {
    return node_name(state_, model_.nodes()[node].id);
  }

  // Repeats the checks of PackingModel::eligible(), which keeps no reasons.
  [[nodiscard]] std::optional<Notice> unfitness(Index index, NodeId id) const {
    const VmState& vm = state_of(index);
    if (auto unsafe = disk_blocker(state_, model_.vms()[index].id, vm)) return unsafe;
    const PlacementNode node(state_, id, std::max(now_, state_.nodes.at(id).settle_until));
    const Fitness fit = fitness({state_, vm}, node, NodePurpose::reserve, Detail::full, Fit::avoid);
    if (fit.reason) return describe(*fit.reason);
    const FailedStart* failure = failed_start(state_, vm, id, now_);
    if (failure == nullptr) return std::nullopt;
    return notice::excluded_start_failed(name_of(failure->error));
  }

  // Returns an anti-affinity with a VM that stays. A preemptible one yields only on its own node.
  [[nodiscard]] std::optional<Notice> conflict(Index vm, Index node) const {
    for (const Index other : model_.apart(vm)) {
      const ModelVm& peer = model_.vms()[other];
      if (contains(displaced_, other) || peer.vm_class == VmClass::stopping) continue;
      for (const Index at : peer.on) {
        if (contains(lost_, at) || model_.separates(vm, node, other, at)) continue;
        if (at == node && peer.vm_class == VmClass::preemptible) continue;
        if (at == node) {
          return contested_need(state_, model_.vms()[vm].id, peer.id)
              .value_or(notice::excluded_anti_affinity(name(other)));
        }
        const auto rule = std::ranges::find(model_.spread(vm), other, &PackingSpread::item);
        return notice::excluded_anti_affinity_domain(name(other), name_of_node(at),
                                                     rules_.labels[rule->partition]);
      }
    }
    return std::nullopt;
  }

  // Returns the affinity with a VM that stays elsewhere, unless another member stays on the node.
  [[nodiscard]] std::optional<Notice> separation_from_group(Index node) const {
    std::optional<Notice> elsewhere;
    for (const Index other : model_.group(members_.front())) {
      if (contains(displaced_, other)) continue;
      const ModelVm& peer = model_.vms()[other];
      for (const Index at : peer.on) {
        if (contains(lost_, at) || contains(peer.vacating, at)) continue;
        if (at == node) return std::nullopt;
        elsewhere = notice::excluded_affinity(name(other), name_of_node(at));
      }
    }
    return elsewhere;
  }

  const ClusterState& state_;
  const ClusterTime now_;
  const PackingRules rules_;
  const PackingModel model_;
  std::vector<Index> lost_;       // sorted
  std::vector<Index> displaced_;  // sorted
  std::vector<Index> members_;    // the VM, then the displaced members of its affinity group
};

}  // namespace

std::map<VmId, NodeId> direct_nodes(const std::vector<Placement>& placements) {
  std::map<VmId, NodeId> places;
  for (const Placement& placement : placements) {
    if (const auto node = direct_node(placement.result)) places[placement.vm] = *node;
  }
  return places;
}

BlockingCause explain_blocking(const ClusterState& state, const std::vector<NodeId>& down,
                               const VmId& vm, ClusterTime now) {
  const Displacement displacement(state, down, vm, now);
  std::vector<std::string> lost;
  std::vector<EligibleNodes::Excluded> excluded;
  bool lacks_room = false;
  for (const auto& [id, node] : state.nodes) {
    if (std::ranges::count(down, id) != 0) {
      lost.push_back(node_name(state, id));
      continue;
    }
    const auto rule = displacement.rule_against(id);
    lacks_room = lacks_room || !rule;
    excluded.push_back({node_name(state, id), rule ? *rule : displacement.lack_of_room(id)});
  }
  const std::string& name = state.vms.at(vm).name;
  if (excluded.empty()) {
    return {notice::reserve_vm_unplaceable(lost, name, std::nullopt),
            notice::remedy_add_capacity()};
  }
  return {notice::reserve_vm_unplaceable(lost, name,
                                         notice::node_exclusion_list(merge_reasons(excluded))),
          lacks_room ? notice::remedy_add_capacity() : notice::remedy_allow_node(name)};
}

}  // namespace clusterd

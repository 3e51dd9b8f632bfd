#include "clusterd/engine/vm/constraints/capacity.h"

#include <algorithm>
#include <limits>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/margin.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {

namespace {

std::uint64_t saturating_add(std::uint64_t a, std::uint64_t b) {
  return a + std::min(b, std::numeric_limits<std::uint64_t>::max() - a);
}

// `holders` is the result of VmTable::holders().
NodeCapacity used_capacity(const ClusterState& state, NodeId id, const NodeState& node,
                           const FlatMap<NodeBoot, std::size_t>& holders) {
  NodeCapacity capacity = offer_of(state, node);
  const VmUsage usage = state.vms.usage(id);
  capacity.memory_used = usage.memory;
  capacity.vcpus_used = usage.vcpus;
  capacity.margin += usage.vms * capacity.margin_per_vm;
  capacity.take(secondaries_on(state, id));
  const bool has_dead_holder = std::ranges::any_of(holders, [&](const auto& holder) {
    return holder.first.node == id && node.dead.contains(holder.first.boot);
  });
  if (!has_dead_holder) return capacity;
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    if (!may_be_active_on(state, vm, id)) capacity.give_back(vm.size);
  }
  return capacity;
}

}  // namespace

NodeCapacity offer_of(const ClusterState& state, const NodeState& node) {
  Resources total = node.facts.total;
  Resources reserved;
  const auto declared = state.config.nodes.find(node.name);
  if (declared != state.config.nodes.end()) {
    total = declared->second.capacity.value_or(total);
    reserved = declared->second.host_reserved;
  }
  Overcommit factor = state.config.cluster.overcommit;
  const Resources offer = offered(total, reserved, factor);
  factor.memory = std::max(factor.memory, factor.degraded_memory);
  const MemoryMargin margin = margin_of(state, node);
  return {.memory = offer.memory,
          .vcpus = offer.vcpus,
          .degraded_memory = offered(total, reserved, factor).memory,
          .margin = margin.host,
          .margin_per_vm = margin.per_vm};
}

Resources secondaries_on(const ClusterState& state, NodeId node) {
  Resources sum;
  for (const auto& [id, vm] : state.vms.in(VmSet::fault_tolerant)) {
    const Resources one = secondary_usage(vm, node);
    sum = {saturating_add(sum.memory, one.memory), sum.vcpus + one.vcpus};
  }
  return sum;
}

void Demand::add(const Resources& size) {
  memory = saturating_add(memory, size.memory);
  vcpus = saturating_add(vcpus, size.vcpus);
  ++vms;
}

void NodeCapacity::take(const Resources& size) {
  memory_used = saturating_add(memory_used, size.memory);
  vcpus_used = saturating_add(vcpus_used, size.vcpus);
  if (size.memory != 0) margin = saturating_add(margin, margin_per_vm);
}

void NodeCapacity::give_back(const Resources& size) {
  memory_used = saturating_sub(memory_used, size.memory);
  vcpus_used = saturating_sub(vcpus_used, size.vcpus);
  if (size.memory != 0) margin = saturating_sub(margin, margin_per_vm);
}

Capacity::Capacity(const ClusterState& state) {
  const auto holders = state.vms.holders();
  for (const auto& [id, node] : state.nodes) nodes_[id] = used_capacity(state, id, node, holders);
}

NodeCapacity Capacity::of(NodeId node) const {
  const auto found = nodes_.find(node);
  return found == nodes_.end() ? NodeCapacity{} : found->second;
}

void Capacity::reserve(const Resources& size, NodeId node) {
  const auto found = nodes_.find(node);
  if (found != nodes_.end()) found->second.take(size);
}

void Capacity::release(const Resources& size, NodeId node) {
  const auto found = nodes_.find(node);
  if (found != nodes_.end()) found->second.give_back(size);
}

NodeCapacity capacity_of(const ClusterState& state, NodeId node) {
  const auto found = state.nodes.find(node);
  if (found == state.nodes.end()) return {};
  return used_capacity(state, node, found->second, state.vms.holders());
}

FlatMap<NodeId, std::uint32_t> used_start_slots(const ClusterState& state) {
  FlatMap<NodeId, std::uint32_t> used;
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
    const auto& open = vm.operation;
    if (open && open->kind == VmOpKind::start && !open->unknown) ++used[open->executor.node];
  }
  return used;
}

bool is_lost(const ClusterState& state, const NodeBoot& host) {
  const auto node = state.nodes.find(host.node);
  return node != state.nodes.end() && node->second.loss && node->second.loss->boot == host.boot &&
         !is_dead(state, host);
}

bool may_be_active_on(const ClusterState& state, const VmState& vm, NodeId node) {
  const NodeBoot first{node, BootId{}};  // the nil boot sorts before every other
  for (auto holder = vm.holders.lower_bound(first);
       holder != vm.holders.end() && holder->first.node == node; ++holder) {
    if (!is_dead(state, holder->first)) return true;
  }
  return false;
}

}  // namespace clusterd

#include "clusterd/engine/vm/constraints/margin.h"

#include <algorithm>
#include <cstdint>

#include "clusterd/engine/vm/constraints/capacity.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {
namespace {

// A small host runs few guests and small backups, and must still have room for them.
constexpr std::uint64_t kMaxShareOfHost = 4;  // a quarter

std::uint64_t needed_by_host(const ClusterState& state, const HostFacts& facts) {
  const std::uint64_t backups =
      state.config.repositories.empty() ? 0 : state.config.cluster.backup_memory_per_node;
  return std::min(facts.margin.host + backups, facts.total.memory / kMaxShareOfHost);
}

}  // namespace

MemoryMargin margin_of(const ClusterState& state, const NodeState& node) {
  const HostFacts& facts = node.facts;
  const auto declared = state.config.nodes.find(node.name);
  if (facts.margin == MemoryMargin{} || declared == state.config.nodes.end()) return {};
  const NodeDeclaration& declaration = declared->second;
  const std::uint64_t capacity = declaration.capacity.value_or(facts.total).memory;
  if (declaration.role == NodeRole::quorum || capacity <= facts.total.memory / 2) return {};
  // A factor above 1 applies to the margin as well. One below 1 leaves memory unused.
  const Overcommit& factor = state.config.cluster.overcommit;
  Overcommit stretch = factor;
  stretch.memory = std::max(factor.memory, Overcommit{}.memory);
  MemoryMargin margin{.per_vm = offered({facts.margin.per_vm, 0}, {}, stretch).memory};
  if (declaration.host_reserved.memory != 0) return margin;
  const Resources physical{std::max(capacity, facts.total.memory), 0};
  margin.host =
      saturating_sub(offered({capacity, 0}, {}, factor).memory,
                     offered(physical, {needed_by_host(state, facts), 0}, stretch).memory);
  return margin;
}

MemoryMargin largest_margin(const ClusterState& state) {
  MemoryMargin largest;
  for (const auto& [id, node] : state.nodes) {
    const MemoryMargin one = margin_of(state, node);
    largest = {std::max(largest.host, one.host), std::max(largest.per_vm, one.per_vm)};
  }
  return largest;
}

}  // namespace clusterd

#include "clusterd/adapters/corosync/split_resolver.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <tuple>

namespace clusterd::corosync {
namespace {

// knet connects the links of a node that has returned one after the other.
constexpr Duration kSettlingTime{3000};
// Corosync drops one side itself, `removal` after the split began. A node that left at about that
// time could be lost together with the other side, so it waits for the result.
constexpr Duration kBeforeRemoval{500};
constexpr Duration kAfterRemoval{2000};

bool reports_severed(const Reports& nodes, NodeId reporter, NodeId node) {
  const auto report = nodes.find(reporter);
  return report != nodes.end() && report->second.severed.contains(node);
}

// Both nodes must report it, which proves that both have outlived the fault.
FlatSet<NodeId> split_from(const Reports& nodes, NodeId node) {
  FlatSet<NodeId> others;
  for (const NodeId other : nodes.at(node).severed) {
    if (reports_severed(nodes, other, node)) others.insert(other);
  }
  return others;
}

bool is_steady(const Reachability& report, NodeId to) {
  return report.usable.contains(to) && !report.unsteady.contains(to);
}

bool are_all_steady(const Reports& nodes) {
  return std::ranges::all_of(nodes, [&](const auto& node) {
    return std::ranges::all_of(nodes, [&](const auto& other) {
      return other.first == node.first || is_steady(node.second, other.first);
    });
  });
}

// Corosync passes its token in the order of the node ids. Other members retransmit any message that
// is lost between two nodes, so a ring keeps working unless these are neighbors.
bool breaks_ring(const Reports& nodes, const FlatSet<NodeId>& members) {
  const auto follows = [&](NodeId first, NodeId second) {
    const auto next = std::next(members.find(first));
    return second == (next == members.end() ? *members.begin() : *next);
  };
  return std::ranges::any_of(nodes, [&](const auto& node) {
    return std::ranges::any_of(split_from(nodes, node.first), [&](NodeId other) {
      return !members.contains(node.first) || follows(node.first, other);
    });
  });
}

// Returns the node to exclude next, or nullopt if no two of `nodes` are split. A node that is out
// of the ring already comes first, because it is lost in any case. One with the only copy of a
// mirror comes last.
std::optional<NodeId> cheapest_to_exclude(const Reports& nodes, const RingFacts& ring) {
  using Rank = std::tuple<bool, bool, bool, std::size_t, std::int64_t, NodeId>;
  const bool is_quorate = ring.has_quorum(ring.members);
  std::optional<Rank> first;
  for (const auto& [node, report] : nodes) {
    const std::size_t splits = split_from(nodes, node).size();
    const Rank rank{report.isolated,           is_quorate && !ring.members.contains(node),
                    !report.has_only_copy,     splits,
                    -std::int64_t{report.vms}, node};
    if (splits != 0 && (!first || *first < rank)) first = rank;
  }
  return first ? std::optional(std::get<NodeId>(*first)) : std::nullopt;
}

}  // namespace

void SplitResolver::update(const Reports& nodes, const RingFacts& ring, Duration elapsed,
                           Duration silence) {
  settling_ = std::ranges::includes(ring.unreachable, unreachable_)
                  ? std::max(settling_ - elapsed, Duration(0))
                  : kSettlingTime;
  unreachable_ = ring.unreachable;
  late_ = ring.late ? late_ + elapsed : Duration(0);

  const Exclusions chosen = choose(nodes, ring);
  update_blocks(nodes, ring, chosen);
  excluded_ = blocked_;
  excluded_.insert(chosen.begin(), chosen.end());

  if (isolated_) {
    const bool is_excluded = std::ranges::any_of(
        nodes, [&](const auto& node) { return node.second.excluded.contains(self_); });
    unneeded_ = is_excluded && ring.may_leave ? Duration(0) : unneeded_ + elapsed;
    isolated_ = unneeded_ < kRejoinDelay;
  } else if (silence < ring.removal - kBeforeRemoval || silence > ring.removal + kAfterRemoval) {
    isolated_ = must_leave(nodes, ring);
    unneeded_ = Duration(0);
  }
  update_splits(nodes);
}

Exclusions SplitResolver::choose(Reports nodes, const RingFacts& ring) const {
  if (!ring.may_leave || settling_ > Duration(0)) return {};
  std::erase_if(nodes, [&](const auto& node) {
    return !node.second.isolated && (!node.second.votes || ring.unreachable.contains(node.first));
  });
  if (!breaks_ring(nodes, ring.members) && late_ <= ring.tolerance) return {};
  Exclusions chosen;
  while (const auto node = cheapest_to_exclude(nodes, ring)) {
    chosen[*node] = *split_from(nodes, *node).begin();
    nodes.erase(*node);
  }
  std::erase_if(nodes, [](const auto& node) { return node.second.isolated; });
  if (!nodes.contains(self_) || !are_all_steady(nodes) || !ring.has_quorum(nodes)) return {};
  return chosen;
}

// A block remains after a fence of the excluded node. Its Corosync starts before its daemon, and
// could otherwise displace the other side, which would then be fenced too.
void SplitResolver::update_blocks(const Reports& nodes, const RingFacts& ring,
                                  const Exclusions& chosen) {
  Exclusions candidates = std::exchange(blocked_, {});
  if (!ring.may_leave) return;
  candidates.insert(chosen.begin(), chosen.end());
  for (const auto& [node, report] : nodes) {
    candidates.insert(report.excluded.begin(), report.excluded.end());
  }
  FlatSet<NodeId> rest = ring.members;
  for (const auto& [node, other] : candidates) {
    const bool has_left = nodes.contains(node) && nodes.at(node).isolated;
    const bool is_out = has_left || !ring.members.contains(node);
    const bool is_split =
        reports_severed(nodes, other, node) || reports_severed(nodes, node, other);
    if (node == self_ || !is_out || !is_split || !ring.members.contains(other)) continue;
    blocked_[node] = other;
    rest.erase(node);
  }
  if (!ring.has_quorum(rest)) blocked_.clear();
}

// All nodes that remain must agree. They reach both sides, so the other side cannot leave too.
bool SplitResolver::must_leave(const Reports& nodes, const RingFacts& ring) const {
  const Reachability& own = nodes.at(self_);
  const auto chooser = std::ranges::find_if(nodes, [&](const auto& node) {
    return node.second.excluded.contains(self_) && is_steady(own, node.first);
  });
  if (!ring.may_leave || chooser == nodes.end()) return false;
  const Exclusions& excluded = chooser->second.excluded;
  const NodeId other = excluded.at(self_);
  const bool has_won = ring.has_quorum(ring.members) && !ring.members.contains(other);
  return !has_won && own.severed.contains(other) &&
         std::ranges::all_of(nodes, [&](const auto& node) {
           return !node.second.votes || own.severed.contains(node.first) ||
                  excluded.contains(node.first) || node.second.excluded.contains(self_);
         });
}

void SplitResolver::update_splits(const Reports& nodes) {
  splits_.clear();
  const auto add = [&](NodeId a, NodeId b) { splits_.emplace(std::min(a, b), std::max(a, b)); };
  const Reachability& own = nodes.at(self_);
  for (const auto& [node, other] : excluded_) add(node, other);
  for (const auto& [node, report] : nodes) {
    if (!is_steady(own, node)) continue;
    if (report.excluded.contains(self_)) add(self_, report.excluded.at(self_));
    for (const NodeId other : split_from(nodes, node)) {
      if (is_steady(own, other)) add(node, other);
    }
    for (const NodeId other : own.severed) {
      if (!nodes.contains(other) && is_steady(report, other)) add(self_, other);
    }
  }
}

FlatSet<NodeId> SplitResolver::blocked() const {
  FlatSet<NodeId> nodes;
  for (const auto& [node, other] : blocked_) nodes.insert(node);
  return nodes;
}

}  // namespace clusterd::corosync

#include "clusterd/adapters/corosync/link_table.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace clusterd::corosync {
namespace {

constexpr Duration kTieDelay{20000};
// Load also causes delays, and in a cluster of two nodes no third one shows which is at fault.
constexpr Duration kLongStall{60000};
constexpr int kCalmDivisor = 4;  // a ring that is disturbed for over a fifth of the time counts

// Returns the loss in percent, as which a delay counts too.
int weighted_loss(const PathResult& quality) {
  constexpr int kSlowLoss = 25;
  return std::max<int>(quality.loss, quality.slow ? kSlowLoss : 0);
}

bool is_better(const PathResult& a, const PathResult& b) {
  constexpr int kLossFactor = 4;  // well above the error of the measurement
  if (a.grade() != b.grade()) return a.grade() < b.grade();
  return (b.lossy || b.slow) && a.size_limit != 0U &&
         kLossFactor * weighted_loss(a) < weighted_loss(b);
}

// Returns the node with the most unusable connections among `nodes`, or nullopt if none has any. Of
// two nodes that only lack each other, all nodes choose the same one, and spare the only copy of a
// mirror, and then the node with more VMs.
std::optional<NodeId> worst_node(const Reports& nodes, const RingFacts& ring) {
  std::tuple<std::ptrdiff_t, bool, std::int64_t, NodeId> worst{0, false, 0, NodeId{}};
  for (const auto& node : nodes) {
    const auto faults = std::ranges::count_if(nodes, [&](const auto& other) {
      return node.second.unusable.contains(other.first) ||
             other.second.unusable.contains(node.first);
    });
    const std::int64_t vms = ring.weighs_vms ? node.second.vms : std::min(node.second.vms, 1U);
    worst = std::max(worst, {faults, !node.second.has_only_copy, -vms, node.first});
  }
  return std::get<0>(worst) == 0 ? std::nullopt : std::optional(std::get<NodeId>(worst));
}

bool are_all_connected(const Reports& nodes) {
  return std::ranges::all_of(nodes, [&](const auto& node) {
    return std::ranges::all_of(nodes, [&](const auto& other) {
      return other.first == node.first || node.second.usable.contains(other.first);
    });
  });
}

}  // namespace

void LinkTable::set_paths(const std::map<LinkPath, std::uint32_t>& mtus) {
  std::erase_if(paths_, [&](const auto& path) { return !mtus.contains(path.first); });
  for (const auto& [path, mtu] : mtus) {
    if (!paths_.contains(path)) paths_.emplace(path, Path{PathMeter(session_++)});
    paths_.at(path).mtu = mtu;
  }
}

std::vector<LinkProbe> LinkTable::next_round(const RingFacts& ring, Duration elapsed) {
  const auto responding = best_grades();
  std::erase_if(reports_, [&](const auto& report) { return !responding.contains(report.first); });
  choose_links(ring);
  decide_to_leave(ring, elapsed);
  const Reachability own = resolve_splits(ring, elapsed);
  remedy_.leave = has_left_ || split_.is_isolated();
  remedy_.excluded = split_.blocked();
  std::vector<LinkProbe> probes;
  for (auto& [id, path] : paths_) {
    for (LinkProbe& probe : path.meter.next_round(path.mtu)) {
      probe.from = self_;
      probe.to = id.node;
      probe.link = id.link;
      if (probe.size == 0) probe.reachability = own;
      probes.push_back(std::move(probe));
    }
  }
  return probes;
}

void LinkTable::receive(const LinkProbe& probe) {
  const auto path = paths_.find({probe.from, probe.link});
  if (probe.to != self_ || path == paths_.end()) return;
  if (path->second.meter.receive(probe)) reports_[probe.from] = probe.reachability;
}

void LinkTable::excuse_drops(std::uint8_t link) {
  for (auto& [id, path] : paths_) {
    if (id.link == link) path.meter.excuse_drops();
  }
}

std::map<LinkPath, PathResult> LinkTable::measured() const {
  std::map<LinkPath, PathResult> results;
  for (const auto& [id, path] : paths_) {
    if (path.meter.responds()) results.emplace(id, path.meter.quality());
  }
  return results;
}

FlatMap<NodeId, PathGrade> LinkTable::best_grades() const {
  FlatMap<NodeId, PathGrade> best;
  for (const auto& [id, path] : paths_) {
    if (!path.meter.responds()) continue;
    PathGrade& grade = best.try_emplace(id.node, PathGrade::unusable).first->second;
    grade = std::min(grade, path.meter.quality().grade());
  }
  return best;
}

Reachability LinkTable::own_reachability() const {
  Reachability own;
  for (const auto& [node, grade] : best_grades()) {
    (grade == PathGrade::unusable ? own.unusable : own.usable).insert(node);
  }
  return own;
}

Reachability LinkTable::resolve_splits(const RingFacts& ring, Duration elapsed) {
  Reachability own = own_reachability();
  own.unsteady = own.usable;
  for (const auto& [id, path] : paths_) {
    if (path.meter.is_steady()) own.unsteady.erase(id.node);
    if (ring.unreachable.contains(id.node)) own.severed.insert(id.node);
  }
  // Silent probes alone prove nothing: a firewall may drop them, or the other daemon may be down.
  for (const auto& [id, path] : paths_) {
    if (!path.meter.is_silent()) own.severed.erase(id.node);
  }
  std::uint64_t silent_rounds = UINT32_MAX;
  for (const auto& [id, path] : paths_) {
    if (!own.severed.contains(id.node)) continue;
    silent_rounds = std::min(silent_rounds, path.meter.unconfirmed_rounds());
  }
  own.vms = ring.vms;
  own.has_only_copy = ring.has_only_copy;
  const auto take_decisions = [&] {
    own.isolated = split_.is_isolated();
    own.votes = ring.corosync_runs && !has_left_ && !own.isolated;
  };
  take_decisions();
  Reports nodes = reports_;
  nodes[self_] = own;
  split_.update(nodes, ring, elapsed, elapsed * static_cast<Duration::rep>(silent_rounds));
  take_decisions();
  own.excluded = split_.excluded();
  return own;
}

bool LinkTable::lacks_sound_links() const {
  const auto grades = best_grades();
  const auto impaired = std::ranges::count_if(
      grades, [](const auto& node) { return node.second != PathGrade::sound; });
  return impaired >= 2 && 2 * impaired > std::ssize(grades);
}

bool LinkTable::knows_of_faults() const {
  const auto is_impaired = [](const auto& path) {
    return path.second.meter.responds() && path.second.meter.quality().grade() != PathGrade::sound;
  };
  return std::ranges::any_of(paths_, is_impaired) ||
         std::ranges::any_of(reports_,
                             [](const auto& one) { return !one.second.unusable.empty(); });
}

void LinkTable::choose_links(const RingFacts& ring) {
  remedy_.replaced.clear();
  remedy_.mtu.reset();
  for (const auto& [id, path] : paths_) {
    const PathResult quality = path.meter.quality();
    if (quality.grade() == PathGrade::sound) continue;
    for (auto other = paths_.lower_bound({id.node, 0});
         other != paths_.end() && other->first.node == id.node; ++other) {
      const PathMeter& meter = other->second.meter;
      if (meter.responds() && is_better(meter.quality(), quality) &&
          ring.connected.contains(other->first)) {
        remedy_.replaced.insert(id);
      }
    }
    // The limit also holds while the other daemon is down, because its Corosync may still run.
    if (remedy_.replaced.contains(id) || quality.size_limit.value_or(0) == 0) continue;
    remedy_.mtu = std::min(*quality.size_limit, remedy_.mtu.value_or(UINT32_MAX));
  }
}

std::optional<FlatSet<NodeId>> LinkTable::ring_without_self(const RingFacts& ring) const {
  if (!knows_of_faults()) return std::nullopt;
  Reports nodes = reports_;
  std::erase_if(nodes, [&](const auto& node) {
    return !node.second.votes || ring.unwritable.contains(node.first);
  });
  nodes[self_] = own_reachability();
  nodes[self_].vms = ring.vms;
  nodes[self_].has_only_copy = ring.has_only_copy;
  while (const auto worst = worst_node(nodes, ring)) nodes.erase(*worst);
  if (nodes.contains(self_) || !are_all_connected(nodes)) return std::nullopt;
  // Some node always remains. If both have an only copy, a fence of either would strand a VM.
  const bool has_partner = !ring.has_only_copy && ring.suffices_in_pair(nodes.begin()->first);
  if (!ring.has_quorum(nodes) && !has_partner) return std::nullopt;
  FlatSet<NodeId> others;
  for (const auto& [node, report] : nodes) others.insert(node);
  return others;
}

void LinkTable::decide_to_leave(const RingFacts& ring, Duration elapsed) {
  const auto others = ring.may_leave ? ring_without_self(ring) : std::nullopt;
  if (has_left_) {
    unneeded_ = others ? Duration(0) : unneeded_ + elapsed;
    has_left_ = unneeded_ < kRejoinDelay;
    return;
  }
  at_fault_ = others ? at_fault_ + elapsed : Duration(0);
  const bool is_disturbed = others && (ring.late || !std::ranges::includes(ring.members, *others));
  if (!is_disturbed) {
    disturbed_ = std::max(disturbed_ - elapsed / kCalmDivisor, Duration(0));
    return;
  }
  disturbed_ += elapsed;
  const bool is_long = disturbed_ > std::max(kLongStall, ring.tolerance);
  if (!is_long && !ring.has_quorum(*others)) return;
  // After a repair, the links stay unusable for a while, but cannot be the cause of a disturbance.
  // Neither does a failing link to another node at fault count against this one.
  const bool is_failing = std::ranges::any_of(measured(), [&](const auto& path) {
    return others->contains(path.first.node) && !remedy_.replaced.contains(path.first) &&
           (path.second.is_failing() || (is_long && path.second.delaying));
  });
  // With a single bad connection, the fault may be the other node's, whose further bad connections
  // have not been found yet.
  if (own_reachability().unusable.size() < 2 && at_fault_ < kTieDelay) return;
  if (disturbed_ <= ring.tolerance || !is_failing) return;
  has_left_ = true;
  disturbed_ = unneeded_ = Duration(0);
}

}  // namespace clusterd::corosync

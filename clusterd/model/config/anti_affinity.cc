#include "clusterd/model/config/anti_affinity.h"

#include <algorithm>
#include <cstddef>
#include <map>
#include <optional>

namespace clusterd {
namespace {

using Items = std::vector<std::uint32_t>;
constexpr std::uint32_t kNone = ~std::uint32_t{0};

// A backtracking search that assigns a node to every item of a connected component. It always
// continues with the item that has the fewest nodes left.
class Search {
 public:
  // `left` is the remaining step budget, which the search reduces.
  Search(const std::vector<AntiAffinityItem>& items, const Items& part, std::uint64_t& left)
      : items_(items), part_(part), left_(left), closed_(part.size()), open_(part.size()) {
    for (std::size_t i = 0; i < part.size(); ++i) open_[i] = items[part[i]].nodes.size();
    placed_.resize(part.size(), false);
  }

  // Returns true if no assignment exists, and false if one exists or the budget is exhausted.
  bool impossible() {
    if (!select_item()) return false;
    while (!choices_.empty()) {
      if (left_ <= part_.size()) {
        left_ = 0;
        return false;
      }
      left_ -= part_.size();
      if (!next_node(choices_.back())) {
        placed_[choices_.back().item] = false;
        choices_.pop_back();
      } else if (!select_item()) {
        return false;
      }
    }
    return true;
  }

 private:
  struct Choice {
    std::size_t item = 0;  // index in part_
    std::size_t next = 0;  // index of the next node to try
    std::uint32_t used = kNone;
  };

  // Selects the next item. Returns false if every item has a node.
  bool select_item() {
    std::size_t best = part_.size();
    for (std::size_t i = 0; i < part_.size(); ++i) {
      if (!placed_[i] && (best == part_.size() || open_[i] < open_[best])) best = i;
    }
    if (best == part_.size()) return false;
    placed_[best] = true;
    choices_.push_back({best, 0, kNone});
    return true;
  }

  // Advances the choice to the item's next free node. Returns false if there is none.
  bool next_node(Choice& choice) {
    const Items& nodes = items_[part_[choice.item]].nodes;
    if (choice.used != kNone) close(choice, false);
    choice.used = kNone;
    const auto& closed = closed_[choice.item];
    while (choice.next < nodes.size() && closed.contains(nodes[choice.next])) ++choice.next;
    if (choice.next == nodes.size()) return false;
    choice.used = nodes[choice.next++];
    close(choice, true);
    return true;
  }

  // Makes the chosen node unavailable to the item's neighbours, or available again.
  void close(const Choice& choice, bool on) {
    for (const std::uint32_t other : items_[part_[choice.item]].neighbours) {
      const auto at = std::lower_bound(part_.begin(), part_.end(), other);
      if (at == part_.end() || *at != other) continue;
      const Items& nodes = items_[other].nodes;
      if (!std::binary_search(nodes.begin(), nodes.end(), choice.used)) continue;
      const auto i = static_cast<std::size_t>(at - part_.begin());
      std::uint32_t& times = closed_[i][choice.used];
      if (on && times++ == 0) --open_[i];
      if (on || --times > 0) continue;
      closed_[i].erase(choice.used);
      ++open_[i];
    }
  }

  const std::vector<AntiAffinityItem>& items_;
  const Items& part_;
  std::uint64_t& left_;
  std::vector<std::map<std::uint32_t, std::uint32_t>> closed_;  // node -> neighbours on it
  std::vector<std::size_t> open_;                               // free nodes of each item
  std::vector<bool> placed_;
  std::vector<Choice> choices_;
};

class ConflictFinder {
 public:
  ConflictFinder(const std::vector<AntiAffinityItem>& items, std::uint64_t limit)
      : items_(items), live_(items.size(), true), left_(limit) {}

  std::vector<Items> run() {
    std::vector<Items> found;
    while (left_ > 0) {
      remove_trivial_items();
      const std::size_t before = found.size();
      for (const Items& part : components()) {
        auto conflict = find_conflict(part);
        if (!conflict) continue;
        for (const std::uint32_t item : *conflict) live_[item] = false;
        found.push_back(std::move(*conflict));
      }
      if (found.size() == before) break;
    }
    std::sort(found.begin(), found.end());
    return found;
  }

 private:
  // Returns false if the budget is exhausted.
  bool spend(std::uint64_t steps) {
    left_ -= std::min(left_, steps);
    return left_ > 0;
  }

  bool are_neighbours(std::uint32_t a, std::uint32_t b) const {
    const Items& others = items_[a].neighbours;
    return std::binary_search(others.begin(), others.end(), b);
  }

  // Repeatedly removes items that have more nodes than remaining neighbours, because such an item
  // always finds a node. In most configurations this removes all items.
  void remove_trivial_items() {
    std::vector<std::size_t> degree(items_.size(), 0);
    Items queue;
    for (std::uint32_t item = 0; item < items_.size(); ++item) {
      if (!live_[item]) continue;
      for (const std::uint32_t other : items_[item].neighbours)
        degree[item] += live_[other] ? 1U : 0U;
      if (degree[item] < items_[item].nodes.size()) queue.push_back(item);
    }
    for (std::size_t next = 0; next < queue.size(); ++next) {
      const std::uint32_t item = queue[next];
      if (!live_[item]) continue;
      live_[item] = false;
      for (const std::uint32_t other : items_[item].neighbours) {
        if (!live_[other]) continue;
        if (--degree[other] < items_[other].nodes.size()) queue.push_back(other);
      }
    }
  }

  // Returns the connected components of the remaining items, each in ascending order.
  std::vector<Items> components() const {
    std::vector<Items> components;
    std::vector<bool> seen(items_.size(), false);
    for (std::uint32_t item = 0; item < items_.size(); ++item) {
      if (!live_[item] || seen[item]) continue;
      Items part{item};
      seen[item] = true;
      for (std::size_t next = 0; next < part.size(); ++next) {
        for (const std::uint32_t other : items_[part[next]].neighbours) {
          if (!live_[other] || seen[other]) continue;
          seen[other] = true;
          part.push_back(other);
        }
      }
      std::sort(part.begin(), part.end());
      components.push_back(std::move(part));
    }
    return components;
  }

  std::optional<Items> find_conflict(const Items& part) {
    Items order = part;
    std::stable_sort(order.begin(), order.end(), [&](std::uint32_t a, std::uint32_t b) {
      return items_[a].nodes.size() < items_[b].nodes.size();
    });
    for (const std::uint32_t first : order) {
      if (auto conflict = check_clique(first)) return conflict;
      if (left_ == 0) return std::nullopt;
    }
    if (!impossible(part)) return std::nullopt;
    return minimize(part);
  }

  // Checks Hall's condition. Grows a clique around `first`, starting with the items that have the
  // fewest nodes, and matches each member with its own node. Returns the unsatisfiable subset if a
  // member cannot be matched.
  std::optional<Items> check_clique(std::uint32_t first) {
    Items candidates;
    for (const std::uint32_t other : items_[first].neighbours) {
      if (live_[other]) candidates.push_back(other);
    }
    std::stable_sort(candidates.begin(), candidates.end(), [&](std::uint32_t a, std::uint32_t b) {
      return items_[a].nodes.size() < items_[b].nodes.size();
    });
    candidates.insert(candidates.begin(), first);
    Items clique;
    std::map<std::uint32_t, std::uint32_t> user;  // node -> member
    for (const std::uint32_t item : candidates) {
      if (!spend(clique.size() + 1)) return std::nullopt;
      const bool fits = std::all_of(clique.begin(), clique.end(), [&](std::uint32_t member) {
        return are_neighbours(item, member);
      });
      if (!fits) continue;
      clique.push_back(item);
      if (auto conflict = match_item(item, user)) return conflict;
    }
    return std::nullopt;
  }

  // Matches the item with a node along an augmenting path. If there is no such path, returns the
  // members that the search reached, which outnumber their nodes by one.
  std::optional<Items> match_item(std::uint32_t item,
                                  std::map<std::uint32_t, std::uint32_t>& user) {
    Items reached{item};
    std::map<std::uint32_t, std::uint32_t> reached_by;  // node -> the member that reached it
    for (std::size_t next = 0; next < reached.size(); ++next) {
      const std::uint32_t member = reached[next];
      for (const std::uint32_t node : items_[member].nodes) {
        spend(1);
        if (!reached_by.emplace(node, member).second) continue;
        const auto taken = user.find(node);
        if (taken != user.end()) {
          reached.push_back(taken->second);
          continue;
        }
        augment(node, item, reached_by, user);
        return std::nullopt;
      }
    }
    std::sort(reached.begin(), reached.end());
    return reached;
  }

  static void augment(std::uint32_t node, std::uint32_t item,
                      const std::map<std::uint32_t, std::uint32_t>& reached_by,
                      std::map<std::uint32_t, std::uint32_t>& user) {
    std::uint32_t free = node;
    while (true) {
      const std::uint32_t member = reached_by.at(free);
      std::uint32_t had = kNone;
      for (const auto& [owned, owner] : user) {
        if (owner == member) had = owned;
      }
      user[free] = member;
      if (member == item) return;
      free = had;
    }
  }

  bool impossible(const Items& part) { return Search(items_, part, left_).impossible(); }

  // Reduces an unsatisfiable set to a minimal one.
  Items minimize(Items part) {
    for (std::size_t i = 0; i < part.size();) {
      Items rest = part;
      rest.erase(rest.begin() + static_cast<std::ptrdiff_t>(i));
      if (impossible(rest)) {
        part = std::move(rest);
      } else {
        ++i;
      }
    }
    return part;
  }

  const std::vector<AntiAffinityItem>& items_;
  std::vector<bool> live_;
  std::uint64_t left_;
};

}  // namespace

std::vector<std::vector<std::uint32_t>> unsatisfiable_sets(
    const std::vector<AntiAffinityItem>& items, std::uint64_t limit) {
  return ConflictFinder(items, limit).run();
}

}  // namespace clusterd

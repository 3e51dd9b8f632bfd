// The exact search behind plan_starts: what parties need, as a packing of a Fleet.
#include <algorithm>

#include "clusterd/engine/fleet.h"
#include "clusterd/engine/placement_detail.h"

namespace clusterd::placement_detail {
namespace {

using Index = Fleet::Index;

class Search {
 public:
  Search(const PlacementInput& input, const std::vector<const Party*>& parties, Mode mode,
         std::uint64_t steps, const std::map<VmId, NodeId>& taken)
      : fleet_(input.state, input.now, FleetUse::plan, taken), mode_(mode), steps_(steps) {
    for (Index node = 0; node < fleet_.nodes().size(); ++node) {
      if (input.state.nodes.at(fleet_.nodes()[node].id).loss) lost_.push_back(node);
    }
    for (const Party* party : parties) {
      std::vector<Index> vms;
      for (const Traveller& member : party->members) {
        vms.push_back(fleet_.vm(member.demand.vm).value());
      }
      std::sort(vms.begin(), vms.end());
      for (Index node = 0; node < fleet_.nodes().size(); ++node) {
        if (may_preempt_on(input, *party, fleet_.nodes()[node].id)) continue;
        for (const Index vm : vms) failed_on_[vm].insert(node);
      }
      parties_.push_back(party->impossible.empty() ? std::move(vms) : std::vector<Index>{});
    }
  }

  std::optional<Found> run() {
    // Parties that fit nowhere even alone would only be in the way of finding out who does.
    std::vector<std::size_t> open;
    for (std::size_t i = 0; i < parties_.size(); ++i) {
      if (!parties_[i].empty() && fits_alone(i)) open.push_back(i);
    }
    std::vector<std::size_t> kept;
    Found best;
    while (!open.empty()) {
      const auto count = longest(kept, open, best);
      if (!count) return std::nullopt;
      kept.insert(kept.end(), open.begin(), open.begin() + *count);
      open.erase(open.begin(), open.begin() + std::min(*count + 1, size(open)));
    }
    best.node_of.resize(parties_.size());
    return best;
  }

 private:
  static std::ptrdiff_t size(const std::vector<std::size_t>& list) {
    return static_cast<std::ptrdiff_t>(list.size());
  }

  // The search may preempt on any node, so it gets none where the start is expected to fail again.
  [[nodiscard]] FleetProblem problem_of(const std::vector<Index>& vms) const {
    FleetProblem problem = fleet_.problem(vms, lost_, mode_);
    for (std::size_t item = 0; item < problem.vms.size(); ++item) {
      const auto failed = failed_on_.find(problem.vms[item].front());
      if (failed == failed_on_.end()) continue;
      std::erase_if(problem.packing.items[item].bins,
                    [&](Index node) { return failed->second.contains(node); });
    }
    return problem;
  }

  [[nodiscard]] bool fits_alone(std::size_t party) const {
    const PackingProblem alone = problem_of(parties_[party]).packing;
    return std::all_of(alone.items.begin(), alone.items.end(), [&](const PackingItem& item) {
      return std::any_of(item.bins.begin(), item.bins.end(), [&](std::uint32_t bin) {
        return item.size.fits_in(alone.bins[bin].room);
      });
    });
  }

  // How many of `open`, from the front, fit beside `kept`; `best`: how. nullopt: not decided.
  std::optional<std::ptrdiff_t> longest(const std::vector<std::size_t>& kept,
                                        const std::vector<std::size_t>& open, Found& best) {
    std::ptrdiff_t fits = 0;
    std::ptrdiff_t too_many = size(open) + 1;
    for (std::ptrdiff_t count = size(open); fits + 1 < too_many; count = (fits + too_many) / 2) {
      std::vector<std::size_t> chosen = kept;
      chosen.insert(chosen.end(), open.begin(), open.begin() + count);
      std::vector<Index> vms;
      for (const std::size_t party : chosen) {
        vms.insert(vms.end(), parties_[party].begin(), parties_[party].end());
      }
      std::sort(vms.begin(), vms.end());
      const FleetProblem problem = problem_of(vms);
      const PackingResult result = pack(problem.packing, {.limit = steps_});
      steps_ -= std::min(steps_, result.steps);
      switch (result.verdict) {
        case PackingVerdict::unknown:
          return std::nullopt;
        case PackingVerdict::fits:
          fits = count;
          best = found(problem, result);
          break;
        case PackingVerdict::does_not_fit:
          too_many = count;
          break;
      }
    }
    return fits;
  }

  [[nodiscard]] Found found(const FleetProblem& problem, const PackingResult& result) const {
    std::map<Index, NodeId> place;
    for (std::size_t item = 0; item < problem.vms.size(); ++item) {
      const NodeId node = fleet_.nodes()[result.bin_of[item]].id;
      for (const Index vm : problem.vms[item]) place[vm] = node;
    }
    Found answer;
    for (const std::vector<Index>& party : parties_) {
      const auto at = party.empty() ? place.end() : place.find(party.front());
      answer.node_of.push_back(at == place.end() ? std::nullopt : std::optional(at->second));
    }
    for (std::size_t bin = 0; bin < result.leave.size(); ++bin) {
      const FleetNode& node = fleet_.nodes()[bin];
      for (const std::uint32_t lodger : result.leave[bin]) {
        answer.leave[node.id].push_back(fleet_.vms()[node.lodgers[lodger]].id);
      }
    }
    return answer;
  }

  const Fleet fleet_;
  const Mode mode_;
  std::uint64_t steps_;
  std::vector<Index> lost_;                  // hosts, ascending
  std::vector<std::vector<Index>> parties_;  // their VMs; empty: no node can ever take them
  std::map<Index, FlatSet<Index>> failed_on_;  // by VM: the nodes that the search must not use
};

}  // namespace

std::optional<Found> search(const PlacementInput& input, const std::vector<const Party*>& parties,
                            Mode mode, std::uint64_t steps,
                            const std::map<VmId, NodeId>& taken) {
  return Search(input, parties, mode, steps, taken).run();
}

}  // namespace clusterd::placement_detail

#include "clusterd/engine/placement/reserve/remedy.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/packing/failure_sets.h"
#include "clusterd/notices/reserve.h"

namespace clusterd {
namespace {

using Index = std::uint32_t;
using NodeSet = std::vector<Index>;
constexpr std::uint64_t kMib = 1ULL << 20;

// The work limit for one set of nodes. A remedy that cannot be verified within it is not offered.
constexpr std::uint64_t kSetSteps = 20'000;

class RemedySearch {
 public:
  RemedySearch(const ClusterState& state, const PackingModel& model, std::uint32_t failures,
               const std::vector<NodeSet>& failing, std::uint64_t limit,
               const std::vector<NodeSet>& domains)
      : state_(state),
        model_(model),
        failures_(failures),
        failing_(failing),
        domains_(domains),
        limit_(limit) {
    for (Index n = 0; n < model.nodes().size(); ++n) {
      if (model.nodes()[n].online) online_.push_back(n);
    }
  }

  // Each of the two searches gets half of the work limit.
  std::optional<Remedy> run() {
    Remedy remedy;
    remedy.memory = least_memory();
    steps_ = 0;
    remedy.migration = smallest_migration();
    std::vector<Notice> options;
    if (const auto& memory = remedy.memory) {
      options.push_back(
          notice::remedy_add_memory(Bytes{memory->bytes}, node_name(state_, memory->node)));
    }
    if (const auto& migration = remedy.migration) {
      options.push_back(notice::remedy_migrate(state_.vms.at(migration->vm).name,
                                               node_name(state_, migration->from),
                                               node_name(state_, migration->to)));
    }
    if (options.empty()) return std::nullopt;
    remedy.advice =
        options.size() == 1 ? options[0] : notice::remedy_either(options[0], options[1]);
    return remedy;
  }

 private:
  [[nodiscard]] bool is_out_of_steps() const { return steps_ > limit_ / 2; }

  bool is_recoverable(const PackingModel& model, const NodeSet& lost) {
    const std::vector<Index> displaced = model.displaced(lost);
    if (displaced.empty()) return true;
    // Building the problem counts as work, because it costs more than solving an easy one.
    steps_ += displaced.size() * online_.size();
    const PackingResult result =
        pack(model.problem(displaced, lost).packing, {kSetSteps, PackingGoal::any});
    steps_ += result.steps;
    return result.status == PackingStatus::fits;
  }

  bool helps(const PackingModel& model) {
    return std::all_of(failing_.begin(), failing_.end(), [&](const NodeSet& lost) {
      return !is_out_of_steps() && is_recoverable(model, lost);
    });
  }

  // Returns the capacity that this much physical memory adds, after overcommit.
  [[nodiscard]] std::uint64_t offered_of(std::uint64_t bytes) const {
    return offered({bytes, 0}, {}, state_.config.cluster.overcommit).memory;
  }

  bool memory_helps(Index node, std::uint64_t mib) {
    PackingModel more = model_;
    more.add_memory(node, offered_of(mib * kMib));
    return helps(more);
  }

  // Returns an upper bound in MiB: the largest displaced load, plus the overload of all nodes.
  [[nodiscard]] std::uint64_t max_useful_mib() const {
    std::uint64_t maximum = 0;
    for (const NodeSet& lost : failing_) {
      std::uint64_t sum = 0;
      for (const Index vm : model_.displaced(lost)) sum += model_.vms()[vm].need.memory;
      maximum = std::max(maximum, sum / kMib + 1);
    }
    for (const ModelNode& node : model_.nodes()) {
      if (node.fixed.memory <= node.offer.memory) continue;
      maximum += (node.fixed.memory - node.offer.memory) / kMib + 1;
    }
    const std::uint64_t factor = state_.config.cluster.overcommit.memory;
    return factor >= 1000 || factor == 0 ? maximum : maximum * 1000 / factor + 1;
  }

  // Runs a binary search over the added memory for each node. More memory cannot break a
  // recoverable set, so only the failing sets are checked.
  std::optional<AddMemory> least_memory() {
    std::optional<AddMemory> best;
    const std::uint64_t maximum = max_useful_mib();
    for (const Index node : online_) {
      const std::uint64_t limit = best ? best->bytes / kMib - 1 : maximum;
      const bool is_lost = std::any_of(failing_.begin(), failing_.end(), [&](const NodeSet& lost) {
        return std::binary_search(lost.begin(), lost.end(), node);
      });
      if (is_lost || is_out_of_steps() || limit == 0 || !memory_helps(node, limit)) continue;
      std::uint64_t too_little = 0;
      std::uint64_t enough = limit;
      while (enough - too_little > 1 && !is_out_of_steps()) {
        const std::uint64_t middle = too_little + (enough - too_little) / 2;
        (memory_helps(node, middle) ? enough : too_little) = middle;
      }
      if (is_out_of_steps()) break;
      best = AddMemory{model_.nodes()[node].id, enough * kMib};
    }
    return best;
  }

  // Returns whether the VM can migrate to the node without preempting any VM.
  [[nodiscard]] bool can_migrate(Index vm, Index to) const {
    const ModelVm& one = model_.vms()[vm];
    if (!model_.eligible(vm, to)) return false;
    PackingSize load = model_.nodes()[to].fixed + one.need;
    for (const Index occupant : model_.nodes()[to].preemptible) {
      load = load + model_.vms()[occupant].counted;
    }
    if (!load.fits_in(model_.nodes()[to].offer)) return false;
    const auto is_there = [&](Index other) {
      const auto& on = model_.vms()[other].on;
      return std::binary_search(on.begin(), on.end(), to);
    };
    const auto is_too_close = [&](Index other) {
      return std::ranges::any_of(model_.vms()[other].on,
                                 [&](Index at) { return !model_.separates(vm, to, other, at); });
    };
    const auto& apart = model_.apart(vm);
    const auto& group = model_.group(vm);
    return std::none_of(apart.begin(), apart.end(), is_too_close) &&
           std::all_of(group.begin(), group.end(), [&](Index other) {
             return other == vm || model_.vms()[other].on.empty() || is_there(other);
           });
  }

  // A migration can break a set that was recoverable, so all sets are checked.
  bool migration_helps(Index vm, Index to) {
    PackingModel moved = model_;
    moved.migrate(vm, to);
    if (!helps(moved)) return false;
    for (const NodeSet& lost : domains_) {
      if (is_out_of_steps() || !is_recoverable(moved, lost)) return false;
    }
    for (std::uint32_t failures = 1; failures <= failures_ && failures <= online_.size();
         ++failures) {
      FailureSets sets(online_, failures);
      do {
        if (is_out_of_steps() || !is_recoverable(moved, sets.set())) return false;
      } while (sets.next());
    }
    return true;
  }

  std::optional<PlannedMigration> smallest_migration() {
    std::vector<Index> sorted;
    for (Index vm = 0; vm < model_.vms().size(); ++vm) {
      const ModelVm& one = model_.vms()[vm];
      const bool wanted =
          one.vm_class == VmClass::guaranteed || one.vm_class == VmClass::preemptible;
      if (!wanted || one.on.size() != 1 || !one.vacating.empty()) continue;
      if (model_.nodes()[one.on.front()].online) sorted.push_back(vm);
    }
    std::sort(sorted.begin(), sorted.end(), [&](Index a, Index b) {
      return std::pair(model_.vms()[a].need.memory, a) < std::pair(model_.vms()[b].need.memory, b);
    });
    for (const Index vm : sorted) {
      const Index from = model_.vms()[vm].on.front();
      for (const Index to : online_) {
        if (is_out_of_steps()) return std::nullopt;
        steps_ += 10;
        if (to == from || !can_migrate(vm, to) || !migration_helps(vm, to)) continue;
        return PlannedMigration{model_.vms()[vm].id, model_.nodes()[from].id,
                                model_.nodes()[to].id};
      }
    }
    return std::nullopt;
  }

  const ClusterState& state_;
  const PackingModel& model_;
  const std::uint32_t failures_;
  const std::vector<NodeSet>& failing_;
  const std::vector<NodeSet>& domains_;
  const std::uint64_t limit_;
  std::vector<Index> online_;
  std::uint64_t steps_ = 0;
};

}  // namespace

std::optional<Remedy> find_remedy(const ClusterState& state, const PackingModel& model,
                                  std::uint32_t failures, const std::vector<NodeSet>& failing,
                                  std::uint64_t limit, const std::vector<NodeSet>& domains) {
  if (failing.empty()) return std::nullopt;
  return RemedySearch(state, model, failures, failing, limit, domains).run();
}

}  // namespace clusterd

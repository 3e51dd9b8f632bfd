#include "clusterd/engine/placement/reserve/reserve.h"

#include <algorithm>
#include <iterator>
#include <limits>
#include <tuple>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/packing/failure_sets.h"
#include "clusterd/engine/placement/reserve/blocking_cause.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/model/config/labels.h"

namespace clusterd {
namespace {

using Index = PackingModel::Index;

// The number of sets to check of a size that exceeds ReserveEffort::beyond.
constexpr std::uint64_t kWorstSets = 16;
// If more sets fail, the cluster is simply too small, and no remedy is searched for.
constexpr std::size_t kMaxFailingSets = 64;
// For fewer displaced VMs, quick_targets() would save no noticeable time.
constexpr std::size_t kManyVms = 256;

// Returns the online nodes, sorted by the impact of their loss: displaced plus free memory.
std::vector<Index> worst_first(const PackingModel& model) {
  std::vector<std::pair<std::uint64_t, Index>> sorted;
  for (Index n = 0; n < model.nodes().size(); ++n) {
    if (!model.nodes()[n].online) continue;
    std::uint64_t weight = model.room(n).memory;
    for (const Index vm : model.nodes()[n].guaranteed) weight += model.vms()[vm].need.memory;
    sorted.emplace_back(~weight, n);
  }
  std::sort(sorted.begin(), sorted.end());
  std::vector<Index> nodes;
  for (const auto& entry : sorted) nodes.push_back(entry.second);
  return nodes;
}

// Returns an upper bound on the VMs that all sets of this size displace in total. Saturates.
std::uint64_t work_of(const PackingModel& model, const std::vector<Index>& nodes,
                      std::uint32_t failures) {
  std::uint64_t vms = 0;
  for (const Index n : nodes) vms += model.nodes()[n].guaranteed.size();
  // Every node is in binomial(nodes - 1, failures - 1) sets.
  std::uint64_t sets = 1;
  for (std::uint64_t i = 1; i < failures; ++i) {
    if (sets > kSaturated / nodes.size()) return kSaturated;
    sets = sets * (nodes.size() - i) / i;
  }
  return vms != 0 && sets > kSaturated / vms ? kSaturated : sets * vms;
}

// Maps old indices to new ones, or to kNone for removed ids. Both lists are sorted by id.
template <class Id, class Items>
std::vector<Index> renumbering(const std::vector<Id>& old, const Items& items) {
  std::vector<Index> result(old.size(), kNone);
  std::size_t at = 0;
  for (std::size_t i = 0; i < old.size(); ++i) {
    while (at < items.size() && items[at].id < old[i]) ++at;
    if (at < items.size() && items[at].id == old[i]) result[i] = static_cast<Index>(at);
  }
  return result;
}

template <class Id, class Items>
bool same_ids(const std::vector<Id>& old, const Items& items) {
  return std::equal(old.begin(), old.end(), items.begin(), items.end(),
                    [](const Id& id, const auto& item) { return id == item.id; });
}

template <class Id, class Items>
std::vector<Id> ids_of(const Items& items) {
  std::vector<Id> ids;
  ids.reserve(items.size());
  for (const auto& item : items) ids.push_back(item.id);
  return ids;
}

// Returns the VM with the highest priority, which represents its item in reports.
VmId leading_vm(const PackingModel& model, const std::vector<Index>& vms) {
  const Index best = *std::min_element(vms.begin(), vms.end(), [&](Index a, Index b) {
    return std::pair(~std::uint64_t{model.vms()[a].priority}, a) <
           std::pair(~std::uint64_t{model.vms()[b].priority}, b);
  });
  return model.vms()[best].id;
}

std::vector<NodeId> node_ids(const PackingModel& model, const std::vector<Index>& nodes) {
  std::vector<NodeId> ids;
  for (const Index n : nodes) ids.push_back(model.nodes()[n].id);
  return ids;
}

// Writes the bin of each VM of a solved problem to its place in `targets`. `vms` is sorted.
void read_targets(const VmPackingProblem& problem, const PackingResult& result,
                  const std::vector<Index>& vms, std::vector<Index>& targets) {
  for (Index item = 0; item < problem.vms.size(); ++item) {
    for (const Index vm : problem.vms[item]) {
      const auto at = std::lower_bound(vms.begin(), vms.end(), vm);
      targets[static_cast<std::size_t>(at - vms.begin())] = result.bin_of[item];
    }
  }
}

// Returns a target for each of the sorted `vms`, or nullopt if this shortcut finds none. It packs
// only the VMs with affinity rules, and puts each of the others on the node with the most room.
// That usually succeeds, and is ten times faster than building a problem for all of them.
std::optional<std::vector<Index>> quick_targets(const PackingModel& model,
                                                const std::vector<Index>& vms,
                                                const std::vector<Index>& lost,
                                                std::uint64_t set_steps, std::uint64_t& steps) {
  std::vector<Index> related;
  std::ranges::copy_if(vms, std::back_inserter(related),
                       [&](Index vm) { return model.vms()[vm].relations != 0; });
  if (related.size() > vms.size() / 2) return std::nullopt;
  const VmPackingProblem problem = model.problem(related, lost);
  const PackingResult result = pack(problem.packing, {set_steps / 16, PackingGoal::any});
  steps += result.steps;
  if (result.status != PackingStatus::fits) return std::nullopt;
  std::vector<Index> targets(vms.size(), kNone);
  read_targets(problem, result, vms, targets);
  std::vector<PackingSize> room;
  std::vector<Index> remaining;
  for (Index n = 0; n < model.nodes().size(); ++n) {
    room.push_back(problem.packing.bins[n].room);
    if (std::ranges::find(lost, n) == lost.end()) remaining.push_back(n);
  }
  for (Index item = 0; item < problem.vms.size(); ++item) {
    room[result.bin_of[item]] = room[result.bin_of[item]] - problem.packing.items[item].size;
  }
  for (std::size_t i = 0; i < vms.size(); ++i) {
    Index& best = targets[i];
    if (best != kNone) continue;
    const PackingSize& need = model.vms()[vms[i]].need;
    for (const Index n : remaining) {
      if (!need.fits_in(room[n]) || !model.eligible(vms[i], n)) continue;
      if (best == kNone || room[n].memory > room[best].memory) best = n;
    }
    steps += remaining.size();
    if (best == kNone) return std::nullopt;
    room[best] = room[best] - need;
  }
  return targets;
}

}  // namespace

const DomainReserve* Reserve::failing_domain(const std::string& label) const {
  const auto found = std::ranges::find_if(domains, [&](const DomainReserve& domain) {
    return domain.label == label && domain.status != PackingStatus::fits;
  });
  return found == domains.end() ? nullptr : &*found;
}

bool Reserve::is_less_than(const Reserve& before) const {
  const auto is_kept = [](const DomainReserve& now, const DomainReserve& then) {
    return now.status == PackingStatus::fits || then.status != PackingStatus::fits;
  };
  return tolerated < before.tolerated || !std::ranges::equal(domains, before.domains, is_kept);
}

// ---- one set of nodes --------------------------------------------------------------------------

// Translates the cache to the indices of this model, after nodes or VMs were added or removed.
void ReserveProver::renumber(const PackingModel& model) {
  if (same_ids(nodes_, model.nodes()) && same_ids(vms_, model.vms())) return;
  const std::vector<Index> nodes = renumbering(nodes_, model.nodes());
  const std::vector<Index> vms = renumbering(vms_, model.vms());
  std::map<std::vector<Index>, Recovery> known;
  for (auto& [lost, recovery] : cache_) {
    std::vector<Index> still_lost;
    for (const Index n : lost) still_lost.push_back(nodes[n]);
    if (std::count(still_lost.begin(), still_lost.end(), kNone) != 0) continue;
    Recovery kept;
    for (std::size_t i = 0; i < recovery.vms.size(); ++i) {
      const Index vm = vms[recovery.vms[i]];
      if (vm == kNone) continue;
      kept.vms.push_back(vm);
      kept.targets.push_back(nodes[recovery.targets[i]]);  // holds() rejects kNone
    }
    known.emplace(std::move(still_lost), std::move(kept));
  }
  cache_ = std::move(known);
  nodes_ = ids_of<NodeId>(model.nodes());
  vms_ = ids_of<VmId>(model.vms());
}

void ReserveProver::drop_unused() {
  for (auto entry = cache_.begin(); entry != cache_.end();) {
    entry = entry->second.round == round_ ? std::next(entry) : cache_.erase(entry);
  }
}

bool ReserveProver::is_cached(const PackingModel& model, const std::vector<Index>& lost,
                              const std::vector<Index>& displaced) {
  const auto found = cache_.find(lost);
  if (found == cache_.end()) return false;
  Recovery& recovery = found->second;
  if (recovery.vms != displaced) {
    // A plan for more VMs remains valid for a subset of them.
    Recovery less;
    std::size_t at = 0;
    for (const Index vm : displaced) {
      while (at < recovery.vms.size() && recovery.vms[at] < vm) ++at;
      if (at == recovery.vms.size() || recovery.vms[at] != vm) return false;
      less.vms.push_back(vm);
      less.targets.push_back(recovery.targets[at]);
    }
    recovery = std::move(less);
  }
  if (!model.holds(recovery.vms, recovery.targets, lost)) return false;
  recovery.round = round_;
  return true;
}

ReserveProver::SetResult ReserveProver::evaluate(const PackingModel& model,
                                                 const std::vector<Index>& lost) {
  std::vector<Index> displaced = model.displaced(lost);
  if (displaced.empty() || is_cached(model, lost, displaced)) return {};
  if (steps_ > effort_.all_steps) return {PackingStatus::unknown, std::nullopt};
  if (displaced.size() >= kManyVms) {
    // If no node remains, pack() would name the first VM.
    const ModelVm& first = model.vms()[displaced.front()];
    if (lost.size() == model.nodes().size() && first.relations == 0) {
      return {PackingStatus::does_not_fit, first.id};
    }
    if (auto targets = quick_targets(model, displaced, lost, effort_.set_steps, steps_)) {
      cache_[lost] = {std::move(displaced), std::move(*targets), round_};
      return {};
    }
  }
  const VmPackingProblem problem = model.problem(displaced, lost);
  const PackingResult result = pack(problem.packing, {effort_.set_steps, PackingGoal::any});
  steps_ += result.steps;
  switch (result.status) {
    case PackingStatus::unknown:
      return {result.status, std::nullopt};
    case PackingStatus::does_not_fit:
      return {result.status, leading_vm(model, problem.vms[result.blocking.value()])};
    case PackingStatus::fits:
      break;
  }
  Recovery recovery{std::move(displaced), {}, round_};
  recovery.targets.resize(recovery.vms.size());
  read_targets(problem, result, recovery.vms, recovery.targets);
  cache_[lost] = std::move(recovery);
  return {};
}

// ---- all sets ----------------------------------------------------------------------------------

ReserveProver::Level ReserveProver::prove_level(const PackingModel& model,
                                                const std::vector<Index>& nodes,
                                                std::uint32_t failures, std::uint64_t maximum) {
  Level level;
  FailureSets sets(nodes, failures);
  std::uint64_t seen = 0;
  do {
    if (seen++ == maximum || level.infeasible.size() + level.unknown.size() == kMaxBlockingSets ||
        steps_ > effort_.all_steps) {
      level.complete = false;
      break;
    }
    std::vector<Index> lost = sets.set();
    std::sort(lost.begin(), lost.end());
    const SetResult result = evaluate(model, lost);
    if (result.status == PackingStatus::fits) continue;
    const bool known = result.status == PackingStatus::does_not_fit;
    (known ? level.infeasible : level.unknown).push_back({node_ids(model, lost), result.vm});
  } while (sets.next());
  return level;
}

void ReserveProver::prove_levels(const PackingModel& model, Reserve& reserve) {
  const std::vector<Index> nodes = worst_first(model);
  const bool nothing_to_place = work_of(model, nodes, 1) == 0;
  for (std::uint32_t failures = 1; failures <= nodes.size(); ++failures) {
    const bool required = failures <= reserve.required;
    if (!required && effort_.beyond == 0) {
      reserve.at_least = true;
      break;
    }
    const bool all = required || work_of(model, nodes, failures) <= effort_.beyond;
    Level level;
    if (!nothing_to_place)
      level = prove_level(model, nodes, failures, all ? kSaturated : kWorstSets);
    if (level.infeasible.empty() && level.unknown.empty() && level.complete) {
      reserve.tolerated = failures;
      continue;
    }
    const bool decided = !level.infeasible.empty();
    reserve.more_may_block = !level.complete || (decided && !level.unknown.empty());
    reserve.blocking = std::move(decided ? level.infeasible : level.unknown);
    std::sort(reserve.blocking.begin(), reserve.blocking.end(),
              [](const Blocking& a, const Blocking& b) { return a.down < b.down; });
    if (decided) break;
    reserve.at_least = true;
    if (required) reserve.proof = Proof::unknown;
    break;
  }
  reserve.ok = reserve.proof == Proof::exact && reserve.covers_hosts() &&
               std::ranges::all_of(reserve.domains, [](const DomainReserve& domain) {
                 return domain.status == PackingStatus::fits;
               });
}

// A domain includes its nodes that accept no VMs, because a drained node may still run some.
void ReserveProver::prove_domains(const ClusterState& state, const PackingModel& model,
                                  Reserve& reserve) {
  for (const std::string& label : state.config.cluster.reserve_failure_domains) {
    for (const auto& [value, names] : failure_domains(state.config, label)) {
      std::vector<Index> lost;
      for (Index n = 0; n < model.nodes().size(); ++n) {
        if (names.contains(node_name(state, model.nodes()[n].id))) lost.push_back(n);
      }
      const SetResult result = evaluate(model, lost);
      if (result.status == PackingStatus::unknown) reserve.proof = Proof::unknown;
      reserve.domains.push_back({label, value, node_ids(model, lost), result.status, result.vm});
    }
  }
}

std::optional<Remedy> ReserveProver::remedy(const ClusterState& state, const PackingModel& model,
                                            const Reserve& reserve) {
  const std::uint32_t required = state.config.cluster.reserve_host_failures;
  std::vector<Index> nodes;
  for (Index n = 0; n < model.nodes().size(); ++n) {
    if (model.nodes()[n].online) nodes.push_back(n);
  }
  std::vector<std::vector<Index>> failing;
  for (std::uint32_t failures = 1; failures <= required && failures <= nodes.size(); ++failures) {
    FailureSets sets(nodes, failures);
    do {
      const SetResult result = evaluate(model, sets.set());
      if (result.status == PackingStatus::unknown) return std::nullopt;
      if (result.status == PackingStatus::does_not_fit) failing.push_back(sets.set());
      if (failing.size() > kMaxFailingSets) return std::nullopt;
    } while (sets.next());
  }
  std::vector<std::vector<Index>> domains;
  for (const DomainReserve& domain : reserve.domains) {
    std::vector<Index>& lost = domains.emplace_back();
    for (const NodeId id : domain.down) lost.push_back(model.node(id).value());
    if (domain.status != PackingStatus::fits) failing.push_back(lost);
  }
  return find_remedy(state, model, required, failing, effort_.remedy_steps, domains);
}

Reserve ReserveProver::prove(const ClusterState& state, ClusterTime now) {
  return prove(state, now, direct_nodes(plan_vms(state, now).placements));
}

Reserve ReserveProver::prove(const ClusterState& state, ClusterTime now,
                             const std::map<VmId, NodeId>& planned) {
  if (!rules_ || epoch_ != state.position.epoch || version_ != state.config.version) {
    rules_.emplace(state.config);
  }
  epoch_ = state.position.epoch;
  version_ = state.config.version;
  // Devices change without a new version, so rules that depend on such changes are not kept.
  const std::optional<Configuration> changed = with_changed_devices(state);
  const auto current = changed ? std::optional<PackingRules>(*changed) : std::nullopt;
  const PackingModel model(state, now, ModelUse::proof, current ? *current : *rules_, planned);
  renumber(model);
  ++round_;
  steps_ = 0;
  Reserve reserve;
  reserve.required = state.config.cluster.reserve_host_failures;
  prove_domains(state, model, reserve);
  prove_levels(model, reserve);
  if (!reserve.ok && reserve.proof == Proof::exact) reserve.remedy = remedy(state, model, reserve);
  drop_unused();
  return reserve;
}

Reserve reserve_of(const ClusterState& state, ClusterTime now, const ReserveEffort& effort) {
  return ReserveProver(effort).prove(state, now);
}

}  // namespace clusterd

#include "clusterd/engine/placement/scheduler/packing_model.h"

#include <algorithm>
#include <iterator>
#include <map>

#include "clusterd/base/assert.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/margin.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/model/config/labels.h"

namespace clusterd {
namespace {

using Index = std::uint32_t;

// Sizes are clamped to this value so that no sum wraps. Nodes offer less, so such a VM never fits.
constexpr std::uint64_t kHugeSize = 1ULL << 50;

PackingSize packing_size(const Resources& size) {
  return {std::min(size.memory, kHugeSize), std::min<std::uint64_t>(size.vcpus, kHugeSize)};
}

PackingRules::Vm read_vm_rules(const Configuration& config, const std::string& name,
                               const VmDeclaration& vm) {
  const VmPolicy* const profile = profile_of(config, vm);
  const auto* priority = effective_value(vm.policy, profile, &VmPolicy::priority);
  const auto* preemptible = effective_value(vm.policy, profile, &VmPolicy::preemptible);
  PackingRules::Vm out;
  out.id = vm.domain.uuid;
  out.name = name;
  out.need = packing_size(size_of(config, vm));
  out.priority = priority != nullptr ? *priority : kDefaultPriority;
  out.may_stop = preemptible != nullptr && *preemptible;
  return out;
}

NodePurpose purpose_of(ModelUse use) {
  return use == ModelUse::proof ? NodePurpose::reserve : NodePurpose::start;
}

std::vector<Index> indices(const std::vector<PackingRules::Vm>& vms, const std::vector<VmId>& ids) {
  std::vector<Index> result;
  for (const VmId& id : ids) {
    const auto found = std::lower_bound(
        vms.begin(), vms.end(), id,
        [](const PackingRules::Vm& vm, const VmId& wanted) { return vm.id < wanted; });
    result.push_back(static_cast<Index>(found - vms.begin()));
  }
  return result;
}

}  // namespace

// ---- reading the configuration and the state ---------------------------------------------------

PackingRules::PackingRules(const Configuration& config) {
  std::map<RuleKey, Index> known;
  vms.reserve(config.vms.size());
  for (const auto& [name, vm] : config.vms) {
    const RuleKey key(config, vm);
    auto kind = known.find(key);
    if (kind == known.end()) {
      kind = known.emplace(key, static_cast<Index>(kinds.size())).first;
      kinds.push_back(resolve(config, vm));
    }
    vms.push_back(read_vm_rules(config, name, vm));
    vms.back().kind = kind->second;
  }
  std::sort(vms.begin(), vms.end(), [](const Vm& a, const Vm& b) { return a.id < b.id; });
  const Relations relations(config);
  std::map<VmId, Index> made;  // keyed by the first member of each group
  for (const auto& [id, one] : relations.all()) {
    Vm& vm = vms[indices(vms, {id}).front()];
    vm.apart = indices(vms, one.apart);
    for (const auto& [other, label] : one.apart_by) {
      const auto partition = static_cast<Index>(std::ranges::find(labels, label) - labels.begin());
      if (partition == labels.size()) labels.push_back(label);
      vm.spread.push_back({indices(vms, {other}).front(), partition});
    }
    if (one.group.empty()) continue;
    const auto [group, fresh] = made.emplace(one.group.front(), static_cast<Index>(groups.size()));
    if (fresh) groups.push_back(indices(vms, one.group));
    vm.group = group->second;
  }
  // As in is_preemptible(), a VM is preemptible only if its whole affinity group is.
  for (const std::vector<Index>& group : groups) {
    const bool all =
        std::all_of(group.begin(), group.end(), [&](Index vm) { return vms[vm].may_stop; });
    for (const Index vm : group) vms[vm].may_stop = all;
  }
}

PackingModel::PackingModel(const ClusterState& state, ClusterTime now, ModelUse use,
                           const PackingRules& rules, const std::map<VmId, NodeId>& planned) {
  std::vector<PlacementNode> hosts;
  hosts.reserve(state.nodes.size());
  for (const auto& [id, node] : state.nodes) {
    hosts.emplace_back(state, id, use == ModelUse::proof ? std::max(now, node.settle_until) : now);
  }
  read_nodes(state, hosts, use);
  read_partitions(state, rules);
  read_kinds(state, hosts, purpose_of(use), rules);
  read_vms(state, hosts, now, use, rules, planned);
  // An item has the same size in every bin.
  const std::uint64_t qemu = use == ModelUse::plan ? 0 : largest_margin(state).per_vm;
  for (Index vm = 0; vm < vms_.size(); ++vm) {
    vms_[vm].need.memory += qemu;
    vms_[vm].counted.memory += qemu;
    add_to_nodes(vm);
  }
}

void PackingModel::read_nodes(const ClusterState& state, const std::vector<PlacementNode>& hosts,
                              ModelUse use) {
  nodes_.reserve(hosts.size());
  for (const PlacementNode& host : hosts) {
    const NodeState& node = *host.state;
    ModelNode one;
    one.id = host.id;
    one.online = !host.excluded;
    NodeCapacity offer = offer_of(state, node);
    Resources secondaries = secondaries_on(state, host.id);  // the search never moves them
    // A proof restarts a VM that would take over, so only the memory of the checkpoints is lost.
    if (use == ModelUse::proof) secondaries = {secondaries.memory / 2, 0};
    if (use != ModelUse::plan) offer.memory = saturating_sub(offer.memory, offer.margin);
    offer.memory = saturating_sub(offer.memory, secondaries.memory);
    offer.vcpus = saturating_sub(offer.vcpus, secondaries.vcpus);
    offer.degraded_memory = saturating_sub(offer.degraded_memory, secondaries.memory);
    one.offer = {std::min(offer.memory, kHugeSize - 1), std::min(offer.vcpus, kHugeSize - 1)};
    one.degraded_memory = std::min(offer.degraded_memory, kHugeSize - 1);
    nodes_.push_back(std::move(one));
    has_past_boots_.push_back(node.loss || !node.dead.empty() ? 1 : 0);
  }
}

// A domain is numbered by its first node. Only an undeclared node can lack the label.
void PackingModel::read_partitions(const ClusterState& state, const PackingRules& rules) {
  for (const std::string& label : rules.labels) {
    std::vector<Index>& domains = partitions_.emplace_back();
    std::map<std::string, Index> first;
    for (Index n = 0; n < nodes_.size(); ++n) {
      const std::string* const value = label_value(node_declaration(state, nodes_[n].id), label);
      domains.push_back(value == nullptr ? n : first.emplace(*value, n).first->second);
    }
  }
}

void PackingModel::read_places(const ClusterState& state, const VmState& vm,
                               std::optional<Index> planned, ModelVm& out) const {
  for (const auto& [host, observed] : vm.holders) {
    const auto at = node(host.node);
    if (!at || (!out.on.empty() && out.on.back() == *at)) continue;
    // is_lost() and is_dead() cost two lookups each, so they are skipped for nodes never lost.
    const bool lost = has_past_boots_[*at] != 0 && clusterd::is_lost(state, host);
    if (has_past_boots_[*at] != 0 && is_dead(state, host)) continue;
    out.on.push_back(*at);
    if (planned ? *at != *planned : lost) out.vacating.push_back(*at);
  }
  if (!planned || contains(out.on, *planned)) return;
  out.on.insert(std::lower_bound(out.on.begin(), out.on.end(), *planned), *planned);
}

void PackingModel::read_kinds(const ClusterState& state, const std::vector<PlacementNode>& hosts,
                              NodePurpose purpose, const PackingRules& rules) {
  for (const ResolvedVm& example : rules.kinds) {
    Kind& kind = kinds_.emplace_back();
    kind.allows.assign(nodes_.size(), 0);
    const PlacementVm vm(state, example);
    for (Index n = 0; n < nodes_.size(); ++n) {
      if (!nodes_[n].online || fitness(vm, hosts[n], purpose, Detail::omit, Fit::avoid).reason) {
        continue;
      }
      kind.allows[n] = 1;
      kind.nodes.push_back(n);
    }
  }
  // The last kind is for undeclared VMs, and allows no node.
  kinds_.push_back({{}, std::vector<std::uint8_t>(nodes_.size(), 0)});
}

Index PackingModel::kind_without(Index kind, const FlatSet<NodeId>& barred, NarrowedKinds& known) {
  if (barred.empty()) return kind;
  const auto [entry, is_new] =
      known.try_emplace({kind, {barred.begin(), barred.end()}}, static_cast<Index>(kinds_.size()));
  if (!is_new) return entry->second;
  Kind narrower = kinds_[kind];
  std::erase_if(narrower.nodes, [&](Index n) { return barred.contains(nodes_[n].id); });
  for (const NodeId id : barred) {
    if (const auto n = node(id)) narrower.allows[*n] = 0;
  }
  kinds_.push_back(std::move(narrower));
  return entry->second;
}

void PackingModel::read_vms(const ClusterState& state, const std::vector<PlacementNode>& hosts,
                            ClusterTime now, ModelUse use, const PackingRules& rules,
                            const std::map<VmId, NodeId>& planned) {
  std::vector<Index> vm_of(rules.vms.size(), kNone);
  Index next = 0;  // both lists are sorted by id, so they are merged in one pass
  auto plan = planned.begin();
  vms_.reserve(state.vms.size());
  const auto undeclared = static_cast<Index>(kinds_.size() - 1);
  const CheckSet possible = checks_of_any(hosts);
  NarrowedKinds narrowed;
  for (const auto& [id, vm] : state.vms) {
    ModelVm& one = vms_.emplace_back();
    one.id = id;
    one.counted = one.need = packing_size(vm.size);
    one.kind = undeclared;
    while (plan != planned.end() && plan->first < id) ++plan;
    const bool is_planned = plan != planned.end() && plan->first == id;
    read_places(state, vm, is_planned ? node(plan->second) : std::nullopt, one);
    while (next < rules.vms.size() && rules.vms[next].id < id) ++next;
    const bool declared = !vm.tombstone && next < rules.vms.size() && rules.vms[next].id == id &&
                          rules.vms[next].name == vm.name;
    if (!declared) continue;
    const PackingRules::Vm& rule = rules.vms[next];
    vm_of[next] = static_cast<Index>(vms_.size() - 1);
    one.need = vm.definition.effective ? packing_size(resolved(state, vm)->size) : rule.need;
    one.priority = rule.priority;
    FlatSet<NodeId> barred = unfit_nodes({state, vm}, hosts, possible, purpose_of(use), Fit::avoid);
    if (use == ModelUse::proof) {
      for (const NodeId other : nodes_with_start_errors(state, vm, now)) barred.insert(other);
    }
    // No node may start a VM whose disks are unsafe (R31).
    if (!disk_blocker(state, id, vm)) one.kind = kind_without(rule.kind, barred, narrowed);
    // A VM that is already active on the node keeps its old size there until it stops.
    if (is_planned && !may_be_active_on(state, vm, plan->second)) one.counted = one.need;
    if (!should_run(vm)) continue;
    const bool stopping = vm.operation && vm.operation->kind == VmOpKind::stop;
    // After a failed stop, the VM cannot be preempted until the retry is due.
    const bool stuck = use != ModelUse::proof && vm.next_stop > now;
    one.vm_class = !rule.may_stop ? VmClass::guaranteed
                   : stopping     ? VmClass::stopping
                   : stuck        ? VmClass::fixed
                                  : VmClass::preemptible;
  }
  read_relations(rules, vm_of);
}

void PackingModel::read_relations(const PackingRules& rules, const std::vector<Index>& vm_of) {
  const auto known = [&](const std::vector<Index>& list) {
    std::vector<Index> result;
    for (const Index one : list) {
      if (vm_of[one] != kNone) result.push_back(vm_of[one]);
    }
    return result;
  };
  relations_.emplace_back();
  for (const auto& group : rules.groups) groups_.push_back(known(group));
  for (Index i = 0; i < rules.vms.size(); ++i) {
    const PackingRules::Vm& rule = rules.vms[i];
    if (vm_of[i] == kNone || (rule.apart.empty() && !rule.group)) continue;
    vms_[vm_of[i]].relations = static_cast<Index>(relations_.size());
    relations_.push_back({known(rule.apart), rule.group.value_or(kNone)});
    for (const PackingSpread& other : rule.spread) {
      if (vm_of[other.item] == kNone) continue;
      relations_.back().spread.push_back({vm_of[other.item], other.partition});
    }
  }
}

// ---- where the VMs are -------------------------------------------------------------------------

void PackingModel::add_to_nodes(Index vm) {
  const ModelVm& one = vms_[vm];
  const auto insert = [&](std::vector<Index>& list) {
    list.insert(std::lower_bound(list.begin(), list.end(), vm), vm);
  };
  for (const Index at : one.on) {
    ModelNode& node = nodes_[at];
    switch (one.vm_class) {
      case VmClass::guaranteed:
        if (!contains(one.vacating, at)) insert(node.guaranteed);
        node.fixed = node.fixed + one.counted;
        break;
      case VmClass::preemptible:
        insert(node.preemptible);
        break;
      case VmClass::stopping:
        break;
      case VmClass::fixed:
        node.fixed = node.fixed + one.counted;
        break;
    }
  }
}

void PackingModel::remove_from_nodes(Index vm) {
  const ModelVm& one = vms_[vm];
  const auto erase = [&](std::vector<Index>& list) {
    const auto found = std::lower_bound(list.begin(), list.end(), vm);
    if (found != list.end() && *found == vm) list.erase(found);
  };
  for (const Index at : one.on) {
    ModelNode& node = nodes_[at];
    erase(node.guaranteed);
    erase(node.preemptible);
    const bool counts = one.vm_class == VmClass::guaranteed || one.vm_class == VmClass::fixed;
    if (counts) node.fixed = node.fixed - one.counted;
  }
}

void PackingModel::migrate(Index vm, Index to) {
  CLUSTERD_ASSERT(vms_[vm].on.size() == 1 && vms_[vm].vacating.empty());
  remove_from_nodes(vm);
  vms_[vm].on.front() = to;
  add_to_nodes(vm);
}

std::optional<Index> PackingModel::node(NodeId id) const {
  const auto found =
      std::lower_bound(nodes_.begin(), nodes_.end(), id,
                       [](const ModelNode& node, NodeId wanted) { return node.id < wanted; });
  if (found == nodes_.end() || found->id != id) return std::nullopt;
  return static_cast<Index>(found - nodes_.begin());
}

std::optional<Index> PackingModel::vm(const VmId& id) const {
  const auto found =
      std::lower_bound(vms_.begin(), vms_.end(), id,
                       [](const ModelVm& vm, const VmId& wanted) { return vm.id < wanted; });
  if (found == vms_.end() || found->id != id) return std::nullopt;
  return static_cast<Index>(found - vms_.begin());
}

PackingSize PackingModel::room(Index node, Mode mode) const {
  const ModelNode& one = nodes_[node];
  const std::uint64_t memory =
      mode == Mode::degraded ? std::max(one.degraded_memory, one.offer.memory) : one.offer.memory;
  return {saturating_sub(memory, one.fixed.memory),
          saturating_sub(one.offer.vcpus, one.fixed.vcpus)};
}

const std::vector<Index>& PackingModel::apart(Index vm) const {
  return relations_[vms_[vm].relations].apart;
}

const std::vector<Index>& PackingModel::group(Index vm) const {
  const Index group = relations_[vms_[vm].relations].group;
  return group == kNone ? no_vms_ : groups_[group];
}

bool PackingModel::separates(Index vm, Index node, Index other, Index other_node) const {
  if (node == other_node) return !contains(apart(vm), other);
  return std::ranges::none_of(spread(vm), [&](const PackingSpread& rule) {
    const std::vector<Index>& domain = partitions_[rule.partition];
    return rule.item == other && domain[node] == domain[other_node];
  });
}

// Returns whether a partner that is not in `vms` remains on another node of the target's failure
// domain. This includes a preemptible partner, because a start preempts only on its own node.
bool PackingModel::is_domain_taken(Index vm, Index target, const std::vector<Index>& vms,
                                   const std::vector<Index>& lost) const {
  return std::ranges::any_of(spread(vm), [&](const PackingSpread& rule) {
    const ModelVm& peer = vms_[rule.item];
    if (contains(vms, rule.item) || peer.vm_class == VmClass::stopping) return false;
    const std::vector<Index>& domain = partitions_[rule.partition];
    return std::ranges::any_of(peer.on, [&](Index at) {
      return at != target && domain[at] == domain[target] && !is_lost(at, lost);
    });
  });
}

bool PackingModel::is_lost(Index node, const std::vector<Index>& lost) const {
  return std::find(lost.begin(), lost.end(), node) != lost.end();
}

bool PackingModel::stays(const ModelVm& vm, const std::vector<Index>& lost) const {
  if (vm.on.size() == 1 && vm.vacating.empty()) return !is_lost(vm.on.front(), lost);
  return std::any_of(vm.on.begin(), vm.on.end(),
                     [&](Index at) { return !is_lost(at, lost) && !contains(vm.vacating, at); });
}

std::vector<Index> PackingModel::displaced(const std::vector<Index>& lost) const {
  std::vector<Index> result;
  for (const Index node : lost) {
    const std::ptrdiff_t earlier = std::ssize(result);
    for (const Index vm : nodes_[node].guaranteed) {
      if (!stays(vms_[vm], lost)) result.push_back(vm);
    }
    std::inplace_merge(result.begin(), result.begin() + earlier, result.end());
  }
  result.erase(std::unique(result.begin(), result.end()), result.end());
  return result;
}

PackingModel::Anchor PackingModel::anchor(Index group, const std::vector<Index>& vms,
                                          const std::vector<Index>& lost) const {
  Anchor anchor;
  for (const Index member : groups_[group]) {
    const ModelVm& one = vms_[member];
    if (contains(vms, member) || !stays(one, lost)) continue;
    for (const Index at : one.on) {
      if (!is_lost(at, lost) && !contains(one.vacating, at)) anchor.nodes.push_back(at);
    }
    anchor.any = true;
  }
  std::sort(anchor.nodes.begin(), anchor.nodes.end());
  return anchor;
}

// ---- building problems -------------------------------------------------------------------------

VmPackingProblem PackingModel::problem(const std::vector<Index>& vms,
                                       const std::vector<Index>& lost, Mode mode) const {
  VmPackingProblem problem;
  problem.packing.bins.resize(nodes_.size());
  for (Index n = 0; n < nodes_.size(); ++n) {
    if (!nodes_[n].online || is_lost(n, lost)) continue;
    PackingBin& bin = problem.packing.bins[n];
    bin.room = room(n, mode);
    bin.occupants.reserve(nodes_[n].preemptible.size());
    for (const Index occupant : nodes_[n].preemptible) {
      bin.occupants.push_back({vms_[occupant].counted, vms_[occupant].priority});
    }
  }
  create_items(problem, vms, lost);
  for (Index item = 0; item < problem.vms.size(); ++item) constrain_item(problem, item, vms, lost);
  // Several VMs of one item can contribute the same entry.
  auto& items = problem.packing.items;
  for (PackingItem& one : items) {
    if (!one.spread.empty() && problem.packing.partitions.empty()) {
      problem.packing.partitions = partitions_;
    }
    std::sort(one.apart.begin(), one.apart.end());
    one.apart.erase(std::unique(one.apart.begin(), one.apart.end()), one.apart.end());
    std::sort(one.conflicts.begin(), one.conflicts.end());
    one.conflicts.erase(std::unique(one.conflicts.begin(), one.conflicts.end()),
                        one.conflicts.end());
  }
  return problem;
}

// The displaced members of an affinity group become one item, unless another member stays on a
// remaining node. Every other VM is its own item.
void PackingModel::create_items(VmPackingProblem& problem, const std::vector<Index>& vms,
                                const std::vector<Index>& lost) const {
  std::map<Index, Index> group_items;
  for (const Index vm : vms) {
    const ModelVm& one = vms_[vm];
    const Index group = relations_[one.relations].group;
    Index item = static_cast<Index>(problem.vms.size());
    if (group != kNone && !anchor(group, vms, lost).any) {
      item = group_items.emplace(group, item).first->second;
    }
    if (item == problem.vms.size()) {
      problem.vms.emplace_back();
      problem.packing.items.emplace_back();
    }
    problem.vms[item].push_back(vm);
    problem.packing.items[item].size = problem.packing.items[item].size + one.need;
  }
}

// Computes the item's eligible bins, and its conflicts with other items and with occupants.
void PackingModel::constrain_item(VmPackingProblem& problem, Index item,
                                  const std::vector<Index>& vms,
                                  const std::vector<Index>& lost) const {
  PackingItem& out = problem.packing.items[item];
  const std::vector<Index>& members = problem.vms[item];
  std::vector<Index> forbidden = lost;
  bool impossible = false;
  for (const Index vm : members) {
    for (const Index other : apart(vm)) {
      if (contains(members, other)) impossible = true;
      if (contains(vms, other)) {
        for (Index i = 0; i < problem.vms.size(); ++i) {
          if (i == item || !contains(problem.vms[i], other)) continue;
          out.apart.push_back(i);
          for (const PackingSpread& rule : spread(vm)) {
            if (rule.item == other) out.spread.push_back({i, rule.partition});
          }
        }
        continue;
      }
      const ModelVm& peer = vms_[other];
      if (peer.vm_class == VmClass::stopping) continue;
      for (const Index at : peer.on) {
        if (peer.vm_class != VmClass::preemptible) {
          forbidden.push_back(at);
        } else if (!is_lost(at, lost)) {
          const auto& occupants = nodes_[at].preemptible;
          const auto place = std::lower_bound(occupants.begin(), occupants.end(), other);
          out.conflicts.push_back({at, static_cast<Index>(place - occupants.begin())});
        }
      }
    }
  }
  if (impossible) return;
  std::sort(forbidden.begin(), forbidden.end());
  const Index group = relations_[vms_[members.front()].relations].group;
  const Anchor held = group == kNone ? Anchor{} : anchor(group, vms, lost);
  const std::vector<Index>& candidates = kinds_[vms_[members.front()].kind].nodes;
  out.bins.reserve(candidates.size());
  for (const Index n : candidates) {
    const bool allowed = std::all_of(members.begin(), members.end(), [&](Index vm) {
      return eligible(vm, n) && (partitions_.empty() || !is_domain_taken(vm, n, vms, lost));
    });
    if (!allowed || contains(forbidden, n)) continue;
    if (held.any && !contains(held.nodes, n)) continue;
    out.bins.push_back(n);
  }
}

bool PackingModel::satisfies_relations(Index vm, Index target, const std::vector<Index>& vms,
                                       const std::vector<Index>& targets,
                                       const std::vector<Index>& lost) const {
  const auto going = [&](Index other) {
    const auto found = std::lower_bound(vms.begin(), vms.end(), other);
    return found == vms.end() || *found != other
               ? std::nullopt
               : std::optional(targets[static_cast<std::size_t>(found - vms.begin())]);
  };
  const Related& relations = relations_[vms_[vm].relations];
  for (const Index other : relations.apart) {
    const auto to = going(other);
    const ModelVm& peer = vms_[other];
    const bool may_leave =
        peer.vm_class == VmClass::preemptible || peer.vm_class == VmClass::stopping;
    if (to ? !separates(vm, target, other, *to) : !may_leave && contains(peer.on, target)) {
      return false;
    }
  }
  if (is_domain_taken(vm, target, vms, lost)) return false;
  if (relations.group == kNone) return true;
  const Anchor held = anchor(relations.group, vms, lost);
  if (held.any) return contains(held.nodes, target);
  const auto& group = groups_[relations.group];
  return std::all_of(group.begin(), group.end(),
                     [&](Index other) { return going(other).value_or(target) == target; });
}

bool PackingModel::holds(const std::vector<Index>& vms, const std::vector<Index>& targets,
                         const std::vector<Index>& lost) const {
  if (vms.size() != targets.size()) return false;
  if (std::ranges::any_of(targets, [&](Index at) { return at >= nodes_.size(); })) return false;
  std::map<Index, PackingSize> loads;
  for (std::size_t i = 0; i < vms.size(); ++i) {
    const Index target = targets[i];
    if (!eligible(vms[i], target) || is_lost(target, lost)) return false;
    PackingSize& load = loads[target];
    load = load + vms_[vms[i]].need;
    if (vms_[vms[i]].relations != 0 && !satisfies_relations(vms[i], target, vms, targets, lost))
      return false;
  }
  return std::all_of(loads.begin(), loads.end(),
                     [&](const auto& load) { return load.second.fits_in(room(load.first)); });
}

}  // namespace clusterd

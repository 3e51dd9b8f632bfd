// Compares the reserve proof with an exhaustive search on small random clusters. The reference uses
// no packing model: it tries every node for every VM and evaluates every rule each time.
#include "clusterd/engine/placement/reserve/reserve.h"

#include <algorithm>
#include <map>
#include <set>

#include "clusterd/base/prng.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/node_faults.h"
#include "tests/support/packing_check.h"

namespace reserve_properties_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

std::string vm_name(std::uint64_t n) {
  return "v" + std::to_string(n);
}
std::string node_of(std::uint64_t n) {
  return "n" + std::to_string(n);
}

// ---- random clusters -----------------------------------------------------------------------

PlacementRules random_rules(Prng& prng, std::uint64_t nodes, std::uint64_t vms, std::uint64_t self,
                            std::uint64_t bound) {
  PlacementRules rules;
  const auto some_node = [&] { return node_of(1 + prng.below(nodes)); };
  const auto other = [&](std::set<std::string>& names) {
    const std::uint64_t vm = prng.below(vms);
    if (vm != self) names.insert(vm_name(vm));
  };
  if (prng.chance(bound / 2)) rules.allow = {some_node(), some_node(), some_node()};
  if (prng.chance(bound / 2)) rules.avoid = {some_node()};
  if (prng.chance(bound)) other(rules.anti_affinity);
  if (prng.chance(bound / 2)) other(rules.affinity);
  return rules;
}

void random_vm(Prng& prng, ClusterBuilder& cluster, std::uint64_t nodes, std::uint64_t vms,
               std::uint64_t v, std::uint64_t bound) {
  VmOptions options;
  options.memory = gib(1 + prng.below(6));
  options.vcpus = static_cast<std::uint32_t>(1 + prng.below(4));
  options.priority = static_cast<std::uint32_t>(prng.below(3));
  if (prng.chance(bound)) options.needs = {"san"};
  options.placement = random_rules(prng, nodes, vms, v, bound);
  if (prng.chance(900)) options.on = node_of(1 + prng.below(nodes));
  const std::string name = vm_name(v);
  cluster.vm(name, options);
  if (prng.chance(250)) cluster.declaration(name).policy.preemptible = true;
  if (prng.chance(40)) cluster.run(name, node_of(1 + prng.below(nodes)));
  if (prng.chance(50)) cluster.command(name, DesiredState::stopped);
  // A VM that was resized while running starts with a different size than it uses now.
  if (prng.chance(50)) cluster.declaration(name).domain.size.memory = gib(1 + prng.below(6));
  if (prng.chance(30)) {
    cluster.vm_state(name).operation.emplace();
    cluster.vm_state(name).operation->kind = VmOpKind::stop;
  }
}

// Gives every node a rack and a room, which may overlap in any way, and adds rules that use them.
void add_failure_domains(Prng& prng, ClusterBuilder& cluster, std::uint64_t vms) {
  for (auto& [name, node] : cluster.state().config.nodes) {
    node.labels["rack"] = std::to_string(prng.below(3));
    node.labels["room"] = std::to_string(prng.below(4));
  }
  for (std::uint64_t v = 0; v < vms; ++v) {
    PlacementRules& rules = *cluster.declaration(vm_name(v)).policy.placement;
    if (prng.chance(700)) rules.anti_affinity_by = prng.chance(600) ? "rack" : "room";
    if (prng.chance(200)) rules.anti_affinity.insert(vm_name((v + 1) % vms));
    if (prng.chance(100)) rules.node_selector["rack"] = {"0", std::to_string(prng.below(3))};
  }
  cluster.settings([](ClusterSettings& s) { s.reserve_failure_domains = {"rack", "room"}; });
}

ClusterBuilder random_cluster(Prng& prng) {
  ClusterBuilder cluster;
  const std::uint64_t nodes = 2 + prng.below(4);
  const std::uint64_t vms = 1 + prng.below(9);
  const std::uint64_t bound = prng.chance(400) ? 60 : 300;
  for (std::uint64_t n = 1; n <= nodes; ++n) {
    NodeOptions options;
    options.memory = gib(6 + prng.below(14));
    options.vcpus = static_cast<std::uint32_t>(1 + prng.below(5));
    if (prng.chance(250)) options.role = NodeRole::backup;
    if (prng.chance(800)) options.provides = {"san"};
    cluster.node(node_of(n), options);
  }
  for (std::uint64_t v = 0; v < vms; ++v) random_vm(prng, cluster, nodes, vms, v, bound);
  for (std::uint64_t n = 1; n <= nodes; ++n) {
    if (prng.chance(120)) inject_node_fault(prng, cluster, node_of(n));
    if (prng.chance(30)) cluster.node_state(node_of(n)).maintenance = true;
  }
  cluster.settings([&](ClusterSettings& s) {
    s.reserve_host_failures = static_cast<std::uint32_t>(prng.below(3));
    if (prng.chance(100)) s.overcommit.memory = 1500;
    s.overcommit.vcpus = 2000;
  });
  if (prng.chance(400)) add_failure_domains(prng, cluster, vms);
  return cluster;
}

std::map<VmId, NodeId> planned(const ClusterState& state) {
  std::map<VmId, NodeId> places;
  for (const Placement& placement : plan_vms(state, state.time).placements) {
    if (const auto* chosen = std::get_if<Chosen>(&placement.result)) {
      places[placement.vm] = chosen->node;
    }
    if (const auto* waits = std::get_if<Waits>(&placement.result)) {
      if (waits->kind != WaitKind::room) places[placement.vm] = waits->node;
    }
  }
  return places;
}

// ---- the reference implementation --------------------------------------------------------------

class Oracle {
 public:
  explicit Oracle(const ClusterState& state) : state_(state) {
    for (const auto& [id, vm] : state.vms) {
      groups_[id] = group_of(id);
      counted_[id] = vm.size.memory;
      for (const auto& [host, observed] : vm.holders) {
        const NodeState& node = state.nodes.at(host.node);
        if (node.dead.count(host.boot) != 0) continue;
        may_be_[id].insert(host.node);
        if (!node.loss) stays_[id].insert(host.node);
      }
    }
    for (const auto& [vm, node] : planned(state)) {
      stays_[vm] = {node};
      if (may_be_[vm].insert(node).second) counted_[vm] = need(vm).memory;
    }
    for (const auto& [id, node] : state.nodes) {
      if (is_online(id)) online.push_back(id);
    }
  }

  std::vector<NodeId> online;

  std::vector<VmId> displaced(const FlatSet<NodeId>& lost) const {
    std::vector<VmId> result;
    for (const auto& [id, vm] : state_.vms) {
      if (guaranteed(id) && !stays(id, {}).empty() && stays(id, lost).empty()) {
        result.push_back(id);
      }
    }
    return result;
  }

  bool recoverable(const FlatSet<NodeId>& lost) const {
    std::map<VmId, NodeId> going;
    return try_all(displaced(lost), 0, lost, going);
  }

  std::uint32_t tolerated() const {
    std::uint32_t most = 0;
    for (std::uint32_t k = 1; k <= online.size(); ++k) {
      for (const FlatSet<NodeId>& lost : sets(k)) {
        if (!recoverable(lost)) return most;
      }
      most = k;
    }
    return most;
  }

  std::vector<FlatSet<NodeId>> sets(std::size_t hosts) const {
    std::vector<FlatSet<NodeId>> result;
    for (std::uint32_t bits = 0; bits < 1U << online.size(); ++bits) {
      FlatSet<NodeId> set;
      for (std::size_t i = 0; i < online.size(); ++i) {
        if ((bits >> i & 1U) != 0) set.insert(online[i]);
      }
      if (set.size() == hosts) result.push_back(set);
    }
    return result;
  }

  bool guaranteed(const VmId& vm) const { return wanted(vm) && !may_be_stopped(vm); }

 private:
  const VmDeclaration& declared(const VmId& vm) const {
    return state_.config.vms.at(state_.vms.at(vm).name);
  }
  const Resources& need(const VmId& vm) const { return declared(vm).domain.size; }
  bool wanted(const VmId& vm) const {
    return state_.vms.at(vm).commanded.value_or(DesiredState::running) == DesiredState::running;
  }
  bool may_be_stopped(const VmId& vm) const {
    const std::set<VmId>& bound = groups_.at(vm);
    return std::all_of(bound.begin(), bound.end(), [&](const VmId& one) {
      return declared(one).policy.preemptible.value_or(false);
    });
  }
  bool makes_room(const VmId& vm) const { return wanted(vm) && may_be_stopped(vm); }

  bool names(const std::set<std::string>& names, const VmId& vm) const {
    return names.count(state_.vms.at(vm).name) != 0;
  }
  bool apart(const VmId& a, const VmId& b) const {
    return a != b && (names(declared(a).policy.placement->anti_affinity, b) ||
                      names(declared(b).policy.placement->anti_affinity, a));
  }
  // Returns whether a rule of either VM forbids these two nodes because they share a label.
  bool too_close(const VmId& a, NodeId at, const VmId& b, NodeId bt) const {
    const auto forbids = [&](const VmId& owner, const VmId& other) {
      const PlacementRules& rules = *declared(owner).policy.placement;
      if (rules.anti_affinity_by.empty() || !names(rules.anti_affinity, other)) return false;
      const std::string value = label(at, rules.anti_affinity_by);
      return !value.empty() && value == label(bt, rules.anti_affinity_by);
    };
    return forbids(a, b) || forbids(b, a);
  }
  std::string label(NodeId id, const std::string& key) const {
    const auto node = state_.config.nodes.find(state_.nodes.at(id).name);
    return node == state_.config.nodes.end() ? "" : node->second.labels.at(key);
  }
  bool bound(const VmId& a, const VmId& b) const {
    return names(declared(a).policy.placement->affinity, b) ||
           names(declared(b).policy.placement->affinity, a);
  }
  std::set<VmId> group_of(const VmId& vm) const {
    std::set<VmId> group{vm};
    for (std::size_t before = 0; before != group.size();) {
      before = group.size();
      for (const auto& [a, ignored_a] : state_.vms) {
        for (const auto& [b, ignored_b] : state_.vms) {
          if (group.count(a) != 0 && bound(a, b)) group.insert(b);
        }
      }
    }
    return group;
  }

  bool is_online(NodeId id) const {
    const NodeState& node = state_.nodes.at(id);
    const auto member = state_.view.voters.find(id);
    return member != state_.view.voters.end() && member->second.inventory_done &&
           !node.maintenance && node.facts.problem.empty() &&
           state_.config.nodes.count(node.name) != 0;
  }

  FlatSet<NodeId> stays(const VmId& vm, const FlatSet<NodeId>& lost) const {
    FlatSet<NodeId> where;
    const auto found = stays_.find(vm);
    if (found == stays_.end()) return where;
    for (const NodeId node : found->second) {
      if (lost.count(node) == 0) where.insert(node);
    }
    return where;
  }

  bool rules_allow(const VmId& vm, NodeId id) const {
    const std::string& name = state_.nodes.at(id).name;
    const VmPolicy& policy = declared(vm).policy;
    const auto& provides = state_.config.nodes.at(name).provides;
    if (!std::includes(provides.begin(), provides.end(), policy.requires_->begin(),
                       policy.requires_->end())) {
      return false;
    }
    const PlacementRules& rules = *policy.placement;
    if (!rules.allow.empty() && rules.allow.count(name) == 0) return false;
    for (const auto& [key, values] : rules.node_selector) {
      if (values.count(label(id, key)) == 0) return false;
    }
    return rules.avoid.count(name) == 0;
  }

  bool has_room(NodeId id, const std::map<VmId, NodeId>& going) const {
    std::uint64_t memory = 0;
    std::uint64_t vcpus = 0;
    for (const auto& [vm, nodes] : may_be_) {
      if (nodes.count(id) == 0 || makes_room(vm)) continue;
      memory += counted_.at(vm);
      vcpus += state_.vms.at(vm).size.vcpus;
    }
    for (const auto& [vm, node] : going) {
      if (node != id) continue;
      memory += need(vm).memory;
      vcpus += need(vm).vcpus;
    }
    const Resources& total = state_.nodes.at(id).facts.total;
    const std::uint64_t factor = state_.config.cluster.overcommit.memory;
    return memory <= total.memory / 1000 * factor + total.memory % 1000 * factor / 1000 &&
           vcpus <= 2ULL * total.vcpus;
  }

  bool may_go(const VmId& vm, NodeId id, const FlatSet<NodeId>& lost,
              const std::map<VmId, NodeId>& going) const {
    if (lost.count(id) != 0 || !rules_allow(vm, id)) return false;
    for (const auto& [other, nodes] : may_be_) {
      if (!apart(vm, other)) continue;
      const auto there = going.find(other);
      if (there != going.end() && there->second == id) return false;
      const bool leaves = makes_room(other) || (guaranteed(other) && stays(other, lost).empty());
      if (!leaves && nodes.count(id) != 0) return false;
      if (there != going.end() && too_close(vm, id, other, there->second)) return false;
      // A partner on another node is never preempted, so it leaves only if it is stopping already.
      const bool moves = guaranteed(other) && !stays(other, {}).empty() && leaves;
      if (moves || (makes_room(other) && state_.vms.at(other).operation)) continue;
      for (const NodeId at : nodes) {
        if (at != id && lost.count(at) == 0 && too_close(vm, id, other, at)) return false;
      }
    }
    const std::set<VmId>& bound = groups_.at(vm);
    bool held = false;  // a split group accepts the node of any member
    bool here = false;
    for (const VmId& other : bound) {
      const FlatSet<NodeId> where = stays(other, lost);
      held = held || !where.empty();
      here = here || where.count(id) != 0;
    }
    if (held && !here) return false;
    for (const VmId& other : bound) {
      const auto there = going.find(other);
      if (!held && there != going.end() && there->second != id) return false;
    }
    return true;
  }

  bool try_all(const std::vector<VmId>& vms, std::size_t next, const FlatSet<NodeId>& lost,
               std::map<VmId, NodeId>& going) const {
    if (next == vms.size()) return true;
    for (const NodeId node : online) {
      if (!may_go(vms[next], node, lost, going)) continue;
      going[vms[next]] = node;
      if (has_room(node, going) && try_all(vms, next + 1, lost, going)) return true;
      going.erase(vms[next]);
    }
    return false;
  }

  const ClusterState& state_;
  std::map<VmId, std::set<VmId>> groups_;  // affinity; at least the VM itself
  std::map<VmId, FlatSet<NodeId>> may_be_;
  std::map<VmId, FlatSet<NodeId>> stays_;
  std::map<VmId, std::uint64_t> counted_;
};

// ---- comparisons -------------------------------------------------------------------------------

// Checks the packing for every set of nodes. Returns the number of sets that are not recoverable.
std::size_t check_sets(const ClusterState& state, const Oracle& oracle) {
  const PackingModel model(state, state.time, ModelUse::proof, planned(state));
  std::size_t failing = 0;
  for (std::size_t hosts = 1; hosts <= oracle.online.size(); ++hosts) {
    for (const FlatSet<NodeId>& set : oracle.sets(hosts)) {
      std::vector<PackingModel::Index> lost;
      for (const NodeId id : set) lost.push_back(model.node(id).value());
      const std::vector<PackingModel::Index> displaced = model.displaced(lost);
      std::vector<VmId> ids;
      for (const PackingModel::Index vm : displaced) ids.push_back(model.vms()[vm].id);
      REQUIRE(ids == oracle.displaced(set));
      const VmPackingProblem problem = model.problem(displaced, lost);
      const PackingResult result = pack(problem.packing);
      const bool naive = oracle.recoverable(set);
      CAPTURE(lost);
      REQUIRE(result.status == (naive ? PackingStatus::fits : PackingStatus::does_not_fit));
      if (!naive) {
        ++failing;
        continue;
      }
      REQUIRE(packing_fault(problem.packing, result) == PackingFault::none);
      std::map<PackingModel::Index, PackingModel::Index> target_of;
      for (std::size_t item = 0; item < problem.vms.size(); ++item) {
        for (const PackingModel::Index vm : problem.vms[item]) target_of[vm] = result.bin_of[item];
      }
      std::vector<PackingModel::Index> targets;
      for (const auto& entry : target_of) targets.push_back(entry.second);
      REQUIRE(model.holds(displaced, targets, lost));
    }
  }
  return failing;
}

void check_reserve(const ClusterState& state, const Oracle& oracle, const Reserve& reserve) {
  REQUIRE(reserve.proof == Proof::exact);
  REQUIRE_FALSE(reserve.at_least);
  REQUIRE(reserve.tolerated == oracle.tolerated());
  REQUIRE(reserve.required == state.config.cluster.reserve_host_failures);
  bool domains_ok = true;
  std::size_t domains = 0;
  for (const std::string& label : state.config.cluster.reserve_failure_domains) {
    std::map<std::string, FlatSet<NodeId>> by_value;
    for (const auto& [name, node] : state.config.nodes) {
      by_value[node.labels.at(label)].insert(node_by_name(state, name).value());
    }
    for (const auto& [value, down] : by_value) {
      const DomainReserve& domain = reserve.domains.at(domains++);
      const bool fits = oracle.recoverable(down);
      REQUIRE(domain.value == value);
      REQUIRE(domain.status == (fits ? PackingStatus::fits : PackingStatus::does_not_fit));
      domains_ok = domains_ok && fits;
    }
  }
  REQUIRE(reserve.domains.size() == domains);
  REQUIRE(reserve.ok == (domains_ok && reserve.tolerated >= reserve.required));
  std::vector<FlatSet<NodeId>> failing;
  for (const FlatSet<NodeId>& set : oracle.sets(reserve.tolerated + 1)) {
    if (!oracle.recoverable(set)) failing.push_back(set);
  }
  REQUIRE(reserve.blocking.size() == std::min(failing.size(), kMaxBlockingSets));
  for (const Blocking& blocking : reserve.blocking) {
    const FlatSet<NodeId> down(blocking.down.begin(), blocking.down.end());
    REQUIRE(std::count(failing.begin(), failing.end(), down) == 1);
    const std::vector<VmId> displaced = oracle.displaced(down);
    REQUIRE(std::count(displaced.begin(), displaced.end(), blocking.vm.value()) == 1);
  }
}

// Checks that the remedy helps and that 1 MiB less does not. Returns whether there is a remedy.
bool check_remedy(const ClusterState& state, const Reserve& reserve) {
  if (!reserve.remedy) return false;
  REQUIRE_FALSE(reserve.ok);
  // A remedy may also change the plan, which is not under test here.
  if (!planned(state).empty()) return true;
  if (const auto& memory = reserve.remedy->memory) {
    ClusterState more = state;
    NodeDeclaration& node = more.config.nodes.at(node_name(state, memory->node));
    node.capacity = state.nodes.at(memory->node).facts.total;
    node.capacity->memory += memory->bytes;
    // An unplaced VM may consume the added memory, in which case the remedy is not enough.
    if (planned(more).empty()) REQUIRE(reserve_of(more, more.time).ok);
    node.capacity->memory -= 1ULL << 20;
    REQUIRE_FALSE(reserve_of(more, more.time).ok);
  }
  if (const auto& move = reserve.remedy->migration) {
    ClusterState moved = state;
    VmState& vm = moved.vms.at(move->vm);
    REQUIRE(vm.holders.size() == 1);
    REQUIRE(vm.holders.begin()->first.node == move->from);
    REQUIRE_FALSE(vm.holders.count({move->to, moved.nodes.at(move->to).boot}));
    vm.holders.clear();
    vm.holders[{move->to, moved.nodes.at(move->to).boot}] = {DomainState::running, true,
                                                             moved.time};
    if (planned(moved).empty()) REQUIRE(reserve_of(moved, moved.time).ok);
  }
  return true;
}

}  // namespace

TEST_CASE("reserve property: every set of nodes matches an exhaustive search") {
  const std::uint64_t cases = test::cases(3000);
  std::map<std::uint32_t, std::uint64_t> tolerated;
  std::uint64_t failing = 0;
  std::uint64_t remedies = 0;
  for (std::uint64_t seed = 1; seed <= cases; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    const ClusterState state = random_cluster(prng).build();
    const Oracle oracle(state);
    failing += check_sets(state, oracle);
    const Reserve reserve = reserve_of(state, state.time);
    check_reserve(state, oracle, reserve);
    if (check_remedy(state, reserve)) ++remedies;
    ++tolerated[reserve.tolerated];
  }
  // The generator must produce both easy and impossible clusters.
  CHECK(tolerated[0] * 10 > cases);
  CHECK(tolerated[1] * 10 > cases);
  CHECK(tolerated[2] * 50 > cases);
  CHECK(failing > cases);
  CHECK(remedies * 100 > cases);
}

TEST_CASE("reserve property: a prover's cache never changes the result") {
  const std::uint64_t cases = test::cases(3000) / 10;
  for (std::uint64_t seed = 1; seed <= cases; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    ClusterBuilder cluster = random_cluster(prng);
    ReserveProver prover;
    const std::uint64_t nodes = cluster.state().nodes.size();
    for (int change = 0; change < 12; ++change) {
      CAPTURE(change);
      const ClusterState state = cluster.build();
      const Reserve reserve = prover.prove(state, state.time);
      REQUIRE(reserve == reserve_of(state, state.time));
      const std::uint64_t vms = state.vms.size();
      const std::string vm = vm_name(prng.below(vms));
      cluster.state().config.version = cluster.state().config.version.next();
      switch (prng.below(7)) {
        case 0:
          cluster.vm_state(vm).holders.clear();
          break;
        case 1:
          cluster.command(vm, DesiredState::stopped);
          break;
        case 2:
          cluster.command(vm, DesiredState::running);
          break;
        case 3:
          random_vm(prng, cluster, nodes, vms, vms, 200);
          break;
        case 4:
          cluster.declaration(vm).domain.size.memory = gib(1 + prng.below(8));
          break;
        case 5: {
          NodeState& node = cluster.node_state(node_of(1 + prng.below(nodes)));
          node.maintenance = !node.maintenance;
          break;
        }
        case 6: {
          VmState& one = cluster.vm_state(vm);
          one.holders.clear();
          cluster.run(vm, node_of(1 + prng.below(nodes)));
          break;
        }
      }
    }
  }
}

}  // namespace reserve_properties_test

// Checks on random clusters that recommended migrations are valid and never oscillate.
#include "clusterd/engine/placement/balance/rebalance.h"

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/balance.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace rebalance_properties_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

std::string numbered(const char* letter, std::uint64_t n) {
  return letter + std::to_string(n);
}

PlacementRules random_rules(Prng& prng, std::uint64_t nodes, std::uint64_t vms) {
  PlacementRules rules;
  if (prng.chance(150)) rules.prefer.nodes = {{numbered("n", 1 + prng.below(nodes))}};
  if (prng.chance(150)) rules.prefer.anti_affinity = {numbered("v", prng.below(vms))};
  if (prng.chance(100)) rules.prefer.affinity = {numbered("v", prng.below(vms))};
  if (prng.chance(150)) rules.anti_affinity = {numbered("v", prng.below(vms))};
  if (prng.chance(100)) rules.avoid = {numbered("n", 1 + prng.below(nodes))};
  return rules;
}

// Returns a cluster in which all VMs run and the load is uneven.
ClusterBuilder random_cluster(Prng& prng) {
  ClusterBuilder cluster;
  const std::uint64_t nodes = 2 + prng.below(4);
  const std::uint64_t vms = 1 + prng.below(14);
  for (std::uint64_t n = 1; n <= nodes; ++n) {
    NodeOptions options;
    options.memory = gib(24 + prng.below(64));
    if (prng.chance(200)) options.role = NodeRole::backup;
    cluster.node(numbered("n", n), options);
    if (prng.chance(80)) cluster.node_declaration(numbered("n", n)).exclusive = true;
    if (prng.chance(80)) cluster.node_state(numbered("n", n)).maintenance = true;
  }
  const std::uint64_t busiest = 1 + prng.below(nodes);
  for (std::uint64_t v = 0; v < vms; ++v) {
    VmOptions options;
    options.memory = gib(1 + prng.below(10));
    options.vcpus = static_cast<std::uint32_t>(1 + prng.below(8));
    options.placement = random_rules(prng, nodes, vms);
    options.preemptible = prng.chance(200);
    options.on = numbered("n", prng.chance(500) ? busiest : 1 + prng.below(nodes));
    cluster.vm(numbered("v", v), options);
  }
  cluster.settings([&](ClusterSettings& s) {
    s.reserve_host_failures = static_cast<std::uint32_t>(prng.below(2));
  });
  return cluster;
}

void make(ClusterState& state, const PlannedMigration& move) {
  VmState& vm = state.vms.at(move.vm);
  const ObservedState observed = vm.holders.begin()->second;
  vm.holders = {{NodeBoot{move.to, state.view.voters.at(move.to).boot}, observed}};
}

std::vector<NodeId> layout(const ClusterState& state) {
  std::vector<NodeId> nodes;
  for (const auto& [id, vm] : state.vms) nodes.push_back(vm.holders.begin()->first.node);
  return nodes;
}

TEST_CASE("repeated rebalancing terminates and never repeats a layout", "[property][rebalance]") {
  const std::uint64_t count = cases(1000);
  std::uint64_t moved = 0;
  for (std::uint64_t seed = 1; seed <= count; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    ClusterState state = random_cluster(prng).build();
    const std::uint32_t tolerated = reserve_of(state, state.time).tolerated;
    RebalanceRules rules;
    rules.max_migrations = 1 + static_cast<std::size_t>(prng.below(6));
    rules.threshold = static_cast<std::uint32_t>(prng.below(4)) * 100'000;

    // Carry out one plan after another. No layout may repeat, and no plan may migrate a VM twice.
    std::set<std::vector<NodeId>> layouts{layout(state)};
    ClusterState before_last;
    std::optional<PlannedMigration> last;
    std::size_t rounds = 0;
    for (;; ++rounds) {
      REQUIRE(rounds < 200);
      const Rebalance plan = rebalance(state, state.time, rules);
      REQUIRE(plan == rebalance(state, state.time, rules));
      if (plan.migrations.empty()) break;
      REQUIRE(plan.migrations.size() <= rules.max_migrations);
      std::set<VmId> moving;
      for (const Recommendation& one : plan.migrations) {
        REQUIRE(moving.insert(one.migration.vm).second);
        const VmState& vm = state.vms.at(one.migration.vm);
        REQUIRE(active_on(vm)->node == one.migration.from);
        // Check the constraints as if the VM started on the target.
        ClusterState without = state;
        without.vms.at(one.migration.vm).holders.clear();
        const auto no = check_constraints(without, one.migration.vm, one.migration.to, state.time);
        CAPTURE(no ? static_cast<int>(no->kind) : -1);
        REQUIRE_FALSE(no);
        before_last = state;
        last = one.migration;
        make(state, one.migration);
        REQUIRE(layouts.insert(layout(state)).second);
        REQUIRE(reserve_of(state, state.time).tolerated >= tolerated);
        ++moved;
      }
    }

    // A small change in load must not make the reverse of the last migration beneficial.
    ClusterState later = before_last;
    if (!last) continue;
    make(later, *last);
    for (auto& [id, vm] : later.vms.edit_all()) vm.size.memory += gib(1) / 8;
    rules.max_migrations = 1;
    for (const Recommendation& one : rebalance(later, later.time, rules).migrations) {
      CHECK_FALSE(one.migration == PlannedMigration{last->vm, last->to, last->from});
    }
  }
  // The generator must produce enough migrations.
  CHECK(moved > count / 4);
}

TEST_CASE("automatic balancing terminates and respects the cooldown", "[property][rebalance]") {
  const std::uint64_t count = cases(300);
  std::uint64_t moved = 0;
  for (std::uint64_t seed = 1; seed <= count; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    ClusterState state = random_cluster(prng).build();
    std::set<std::vector<NodeId>> layouts{layout(state)};
    std::map<VmId, ClusterTime> last;
    ClusterTime cooldowns_end = state.time;
    for (std::size_t migrations = 0;; ++migrations) {
      REQUIRE(migrations < 200);
      auto move = next_balance_migration(state, state.time);
      if (!move && state.time < cooldowns_end) {
        state.time = cooldowns_end;
        move = next_balance_migration(state, state.time);
      }
      if (!move) break;
      const auto [before, first] = last.try_emplace(move->vm, state.time);
      const Duration cooldown =
          state.config.cluster.balance.stabilization_window * kCooldownWindows;
      REQUIRE((first || state.time - before->second >= cooldown));
      before->second = state.time;
      make(state, {move->vm, move->from.node, move->to.node});
      cooldowns_end = state.vms.at(move->vm).migration.cooldown_until = cooldown_end(state);
      REQUIRE(layouts.insert(layout(state)).second);
      state.time = state.time + Duration(10000);
      ++moved;
    }
  }
  CHECK(moved > count / 4);
}

}  // namespace

}  // namespace rebalance_properties_test

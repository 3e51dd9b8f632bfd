#include "clusterd/engine/placement/balance/rebalance.h"

#include <string>
#include <vector>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/api/names.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace rebalance_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

constexpr Duration kMinute{60000};

// Returns the recommendations in the form "a n1>n2 load".
std::vector<std::string> recommended(const ClusterBuilder& cluster,
                                     const RebalanceRules& rules = {}) {
  const ClusterState state = cluster.build();
  std::vector<std::string> lines;
  for (const Recommendation& one : rebalance(state, state.time, rules).migrations) {
    lines.push_back(state.vms.at(one.migration.vm).name + " " +
                    node_name(state, one.migration.from) + ">" +
                    node_name(state, one.migration.to) + " " + std::string(name_of(one.reason)));
  }
  return lines;
}

using Lines = std::vector<std::string>;

ClusterBuilder two_nodes() {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2");
  return cluster;
}

TEST_CASE("VMs migrate from a full node to an empty one until the load is even", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  for (const char* name : {"a", "b", "c", "d"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});
  CHECK(recommended(cluster) == Lines{"a n1>n2 load", "b n1>n2 load"});

  const ClusterState state = cluster.build();
  const Rebalance result = rebalance(state, state.time);
  CHECK(result.spread_before == 500'000);
  CHECK(result.spread_after == 0);
}

TEST_CASE("an imbalance below the threshold causes no migration", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  // 12 of 64 GiB is below the threshold of 20 %.
  for (const char* name : {"a", "b", "c"}) cluster.vm(name, {.on = "n1", .memory = gib(4)});
  CHECK(recommended(cluster).empty());
  CHECK(recommended(cluster, {.threshold = 100'000}) == Lines{"a n1>n2 load"});
}

TEST_CASE("a migration that only reverses the imbalance is not recommended", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  cluster.vm("big", {.on = "n1", .memory = gib(40)});
  CHECK(recommended(cluster).empty());
}

TEST_CASE("vCPUs count as load", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  cluster.settings([](ClusterSettings& settings) { settings.overcommit.vcpus = 1000; });
  for (const char* name : {"a", "b"}) {
    cluster.vm(name, {.on = "n1", .memory = gib(1), .vcpus = 12});
  }
  CHECK(recommended(cluster) == Lines{"a n1>n2 load"});
}

TEST_CASE("a violated preference justifies a migration regardless of load", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  PlacementRules rules;
  rules.prefer.nodes = {{"n2"}};
  cluster.vm("a", {.on = "n1", .placement = rules});
  CHECK(recommended(cluster) == Lines{"a n1>n2 preference"});

  ClusterBuilder apart = two_nodes();
  PlacementRules away;
  away.prefer.anti_affinity = {"b"};
  apart.vm("a", {.on = "n1", .placement = away}).vm("b", {.on = "n1"});
  CHECK(recommended(apart) == Lines{"a n1>n2 preference"});
}

TEST_CASE("spare nodes are emptied, except for VMs that prefer them", "[rebalance]") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").backup("n3");
  PlacementRules rules;
  rules.prefer.nodes = {{"n3"}};
  cluster.vm("a", {.on = "n3"}).vm("b", {.on = "n3", .placement = rules}).vm("c", {.on = "n1"});
  CHECK(recommended(cluster) == Lines{"a n3>n2 backup"});
}

TEST_CASE("VMs that cannot be migrated are skipped", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  for (const char* name : {"a", "b", "c", "d"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});

  SECTION("migration: never") {
    cluster.declaration("a").policy.migration = MigrationPolicy::never;
    CHECK(recommended(cluster) == Lines{"b n1>n2 load", "c n1>n2 load"});
  }
  SECTION("an operation is in progress") {
    cluster.vm_state("a").operation.emplace();
    CHECK(recommended(cluster) == Lines{"b n1>n2 load", "c n1>n2 load"});
  }
  SECTION("paused") {
    cluster.vm_state("a").holders.begin()->second.state = DomainState::paused;
    CHECK(recommended(cluster) == Lines{"b n1>n2 load", "c n1>n2 load"});
  }
  SECTION("about to be restarted") {
    cluster.vm_state("a").restart_requested = true;
    CHECK(recommended(cluster) == Lines{"b n1>n2 load", "c n1>n2 load"});
  }
  SECTION("its node is demoted") {
    cluster.declaration("a").policy.placement->prefer.nodes = {{"n2"}};
    cluster.state().view.voters.at(NodeId(1)).phase = MemberPhase::demoted;
    CHECK(recommended(cluster).empty());
  }
  SECTION("it is not meant to run") {
    cluster.command("a", DesiredState::stopped);
    CHECK(recommended(cluster) == Lines{"b n1>n2 load", "c n1>n2 load"});
  }
  SECTION("it has a second holder") {
    cluster.run("a", "n2");
    CHECK(recommended(cluster) == Lines{"b n1>n2 load"});
  }
  SECTION("a node has not reported yet whether it runs the VM") {
    cluster.vm_state("a").awaiting = {cluster.node_id("n2")};
    CHECK(recommended(cluster) == Lines{"b n1>n2 load", "c n1>n2 load"});
  }
  SECTION("it is in an affinity group") {
    cluster.declaration("a").policy.placement.emplace().affinity = {"b"};
    CHECK(recommended(cluster) == Lines{"c n1>n2 load", "d n1>n2 load"});
  }
}

TEST_CASE("a migration violates no hard constraint", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  for (const char* name : {"a", "b", "c"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});

  SECTION("the CPUs differ") {
    HostFacts& one = cluster.node_state("n1").facts;
    HostFacts& two = cluster.node_state("n2").facts;
    one.cpu_model = two.cpu_model = "EPYC";
    one.cpu_features = two.cpu_features = Digest(1);
    CHECK(recommended(cluster) == Lines{"a n1>n2 load"});
    two.cpu_features = Digest(2);
    CHECK(recommended(cluster).empty());
    two.cpu_features = {};  // not known
    CHECK(recommended(cluster) == Lines{"a n1>n2 load"});
  }
  SECTION("the node is in maintenance") {
    cluster.node_state("n2").maintenance = true;
    CHECK(recommended(cluster).empty());
  }
  SECTION("the node is in quarantine") {
    const ClusterTime now = cluster.state().time;
    cluster.node_state("n2").unclean_exits = {now, now, now};
    CHECK(recommended(cluster).empty());
  }
  SECTION("the node is in quarantine, although the VM prefers it") {
    cluster.declaration("a").policy.placement->prefer.nodes = {{"n2"}};
    cluster.node_state("n2").unclean_exits.assign(kUncleanExits, cluster.state().time);
    CHECK(recommended(cluster).empty());
  }
  SECTION("an undeclared node or one of unknown size does not count as empty") {
    cluster.state().config.nodes.erase("n2");
    cluster.node("n3", {.memory = 0});
    CHECK(recommended(cluster).empty());
    CHECK(rebalance(cluster.state(), cluster.state().time).spread_before == 0);
  }
  SECTION("the node has lost the storage") {
    for (const char* name : {"n1", "n2"}) cluster.node_declaration(name).provides = {"san"};
    cluster.declaration("a").policy.requires_ = {"san"};
    cluster.node_state("n2").storages["san"].lost = true;
    CHECK(recommended(cluster) == Lines{"b n1>n2 load"});
  }
  SECTION("the VM recently failed on the node") {
    cluster.vm_state("a").failures.avoid_until[cluster.node_id("n2")] =
        cluster.state().time + kMinute;
    CHECK(recommended(cluster) == Lines{"b n1>n2 load"});
  }
  SECTION("a VM on the node has anti-affinity with the candidates") {
    PlacementRules away;
    away.anti_affinity = {"a", "b", "c"};
    cluster.vm("peer", {.on = "n2", .memory = gib(1), .placement = away});
    CHECK(recommended(cluster).empty());
  }
}

TEST_CASE("a migration must not reduce the reserve", "[rebalance]") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(68)}).node("n2", {.memory = gib(64)});
  cluster.node("n3", {.memory = gib(40)});
  // If n1 is lost, only n2 has room for `big`, and only as long as it is empty.
  cluster.vm("big", {.on = "n1", .memory = gib(60)}).vm("small", {.on = "n1", .memory = gib(8)});
  cluster.declaration("big").policy.migration = MigrationPolicy::never;
  CHECK(reserve_of(cluster.build(), cluster.state().time).tolerated == 1);
  CHECK(recommended(cluster) == Lines{"small n1>n3 load"});
  // Without `big`, the emptier node is acceptable.
  cluster.command("big", DesiredState::stopped);
  CHECK(recommended(cluster) == Lines{"small n1>n2 load"});
}

TEST_CASE("nothing is recommended while a node is lost or starts are blocked", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  cluster.node("n3");
  for (const char* name : {"a", "b", "c", "d"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});
  CHECK_FALSE(recommended(cluster).empty());
  SECTION("lost") {
    cluster.lose("n3");
  }
  SECTION("disarmed") {
    cluster.state().disarm = Disarm{};
  }
  CHECK(recommended(cluster).empty());
}

TEST_CASE("the numbers of migrations and of proofs are limited", "[rebalance]") {
  ClusterBuilder cluster = two_nodes();
  for (const char* name : {"a", "b", "c", "d"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});
  CHECK(recommended(cluster, {.max_proofs = 1}) == Lines{"a n1>n2 load"});
  CHECK(recommended(cluster, {.max_migrations = 1}) == Lines{"a n1>n2 load"});
}

TEST_CASE("an undecided reserve blocks only unattended balancing", "[rebalance]") {
  ClusterBuilder cluster = two_nodes().node("n3");
  for (const char* name : {"a", "b"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});
  cluster.declaration("a").policy.placement->prefer.nodes = {{"n2"}};
  cluster.declaration("b").policy.migration = MigrationPolicy::never;
  cluster.declaration("a").policy.placement->avoid = {"n3"};
  CHECK(recommended(cluster, {.effort = {.all_steps = 0}}) == Lines{"a n1>n2 preference"});
  CHECK(recommended(cluster, {.effort = {.all_steps = 0}, .unattended = true}).empty());
}

}  // namespace

}  // namespace rebalance_test

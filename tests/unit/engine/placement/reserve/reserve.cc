#include "clusterd/engine/placement/reserve/reserve.h"

#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/notices/reserve.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace reserve_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

Reserve reserve(const ClusterBuilder& cluster, const ReserveEffort& effort = {}) {
  const ClusterState state = cluster.build();
  return reserve_of(state, state.time, effort);
}

// Three nodes of 10 GiB. The arguments are the sizes of their VMs in GiB; 0 means no VM.
ClusterBuilder three(const std::vector<std::uint64_t>& n1, std::uint64_t n2, std::uint64_t n3) {
  ClusterBuilder cluster;
  for (const char* name : {"n1", "n2", "n3"}) cluster.node(name, {.memory = gib(10)});
  int number = 0;
  for (const std::uint64_t size : n1) {
    cluster.vm("v" + std::to_string(++number), {.on = "n1", .memory = gib(size), .vcpus = 1});
  }
  if (n2 != 0) cluster.vm("w2", {.on = "n2", .memory = gib(n2), .vcpus = 1});
  if (n3 != 0) cluster.vm("w3", {.on = "n3", .memory = gib(n3), .vcpus = 1});
  return cluster;
}

std::optional<Notice> remedy(const Reserve& reserve) {
  return reserve.remedy ? std::optional(reserve.remedy->advice) : std::nullopt;
}

}  // namespace

TEST_CASE("reserve: VMs of 5, 3 and 3 GiB fit on nodes with 6 and 5 GiB free") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(11)}).node("n2", {.memory = gib(6)});
  cluster.node("n3", {.memory = gib(5)});
  cluster.vm("a", {.on = "n1", .memory = gib(5)}).vm("b", {.on = "n1", .memory = gib(3)});
  cluster.vm("c", {.on = "n1", .memory = gib(3)});
  CHECK(reserve(cluster).ok);
  cluster.declaration("b").domain.size.memory = gib(4);
  CHECK_FALSE(reserve(cluster).ok);
}

TEST_CASE("reserve: fragmented free memory does not cover a large VM") {
  // A third of all memory is free, but no node has enough of it.
  ClusterBuilder cluster;
  for (const char* name : {"n1", "n2", "n3", "n4"}) cluster.node(name, {.memory = gib(12)});
  cluster.vm("large", {.on = "n1", .memory = gib(8)});
  for (const char* node : {"n2", "n3", "n4"}) {
    for (int i = 0; i < 7; ++i) {
      cluster.vm(std::string(node) + std::to_string(i), {.on = node, .memory = gib(1)});
    }
  }
  const Reserve lost = reserve(cluster);
  CHECK(lost.tolerated == 0);
  REQUIRE(lost.blocking.size() == 1);
  CHECK(lost.blocking[0] == Blocking{{NodeId(1)}, cluster.vm_id("large")});
  CHECK(remedy(lost) == notice::remedy_add_memory(Bytes{gib(3)}, "n2"));
}

TEST_CASE("reserve: three VMs with anti-affinity need three surviving nodes") {
  ClusterBuilder cluster;
  for (const char* name : {"n1", "n2", "n3", "n4"}) cluster.node(name);
  cluster.vm("a", {.on = "n1", .placement = {.anti_affinity = {"b", "c"}}});
  cluster.vm("b", {.on = "n2", .placement = {.anti_affinity = {"c"}}}).vm("c", {.on = "n3"});
  const Reserve held = reserve(cluster);
  CHECK(held.tolerated == 1);
  CHECK(held.ok);
  CHECK_FALSE(held.at_least);
  CHECK(held.blocking.size() == 6);
}

TEST_CASE("reserve: every node's failure is checked, and affinity groups fail over as a unit") {
  ClusterBuilder cluster = three({2}, 4, 4);
  CHECK(reserve(cluster).tolerated == 2);
  cluster.vm("g1", {.on = "n2", .memory = gib(4), .placement = {.affinity = {"g2"}}});
  cluster.vm("g2", {.on = "n2", .memory = gib(2)});
  // The loss of n2 displaces a group of 6 GiB and a VM of 4 GiB.
  CHECK(reserve(cluster).ok);
  cluster.vm("x", {.on = "n3", .memory = gib(3)});
  const Reserve lost = reserve(cluster);
  REQUIRE(lost.blocking.size() == 1);
  CHECK(lost.blocking[0].down == std::vector<NodeId>{NodeId(2)});
  CHECK_FALSE(lost.ok);
}

TEST_CASE("reserve: preemptible VMs count as free capacity and need no reserve") {
  ClusterBuilder cluster = three({5}, 6, 6);
  CHECK_FALSE(reserve(cluster).ok);
  cluster.declaration("w2").policy.preemptible = true;
  CHECK(reserve(cluster).tolerated == 1);
  cluster.declaration("w3").policy.preemptible = true;
  CHECK(reserve(cluster).tolerated == 2);
}

TEST_CASE("reserve: a group with one guaranteed member is guaranteed") {
  ClusterBuilder cluster = three({5}, 6, 0);
  cluster.declaration("w2").policy.preemptible = true;
  cluster.vm("w4", {.on = "n2", .memory = gib(1), .placement = {.affinity = {"w2"}}});
  cluster.vm("w5", {.on = "n3", .memory = gib(6)});
  const Reserve lost = reserve(cluster);
  CHECK_FALSE(lost.ok);
  CHECK(lost.blocking.size() == 3);
}

TEST_CASE("reserve: an overloaded node accepts no VM and keeps its own") {
  ClusterBuilder cluster = three({5, 6}, 0, 0);
  cluster.vm("u", {.on = "n2", .memory = gib(1)});
  const Reserve held = reserve(cluster);
  CHECK(held.ok);
  cluster.vm("u3", {.on = "n3", .memory = gib(6)});
  CHECK_FALSE(reserve(cluster).ok);
}

TEST_CASE("reserve: VMs count on their planned node, and unplaced VMs do not count") {
  ClusterBuilder cluster = three({5}, 5, 0);
  CHECK(reserve(cluster).ok);
  cluster.vm("new", {.memory = gib(6)});  // fits only on n3
  CHECK_FALSE(reserve(cluster).ok);
  cluster.command("new", DesiredState::stopped);
  cluster.vm("larger", {.memory = gib(11)});  // fits nowhere
  CHECK(reserve(cluster).ok);
}

TEST_CASE("reserve: a VM of a lost node counts where it will be recovered") {
  ClusterBuilder cluster = three({3}, 3, 3);
  cluster.lose("n1");
  CHECK(reserve(cluster).ok);
  cluster.vm("w4", {.on = "n3", .memory = gib(3)});
  CHECK_FALSE(reserve(cluster).ok);
}

TEST_CASE("reserve: a node in post_fence_delay provides reserve, and one in maintenance does not") {
  ClusterBuilder cluster = three({5}, 5, 0);
  cluster.node_state("n3").settle_until = cluster.state().time + Duration(5000);
  cluster.vm("w4", {.on = "n2", .memory = gib(3)});
  CHECK(reserve(cluster).ok);
  cluster.node_state("n3").maintenance = true;
  CHECK_FALSE(reserve(cluster).ok);
}

TEST_CASE("reserve: a surplus is reported, with the sets that limit it") {
  ClusterBuilder cluster;
  for (int n = 1; n <= 5; ++n) cluster.node("n" + std::to_string(n), {.memory = gib(10)});
  for (int n = 1; n <= 5; ++n) {
    cluster.vm("v" + std::to_string(n), {.on = "n" + std::to_string(n), .memory = gib(5)});
  }
  const Reserve held = reserve(cluster);
  CHECK(held.tolerated == 2);
  CHECK(held.blocking.size() == kMaxBlockingSets);
  CHECK_FALSE(held.remedy);
  cluster.settings([](ClusterSettings& s) { s.reserve_host_failures = 3; });
  CHECK_FALSE(reserve(cluster).ok);
}

TEST_CASE("reserve: the tolerated failures never exceed the number of nodes") {
  CHECK(reserve(three({}, 0, 0)).tolerated == 3);
  ClusterBuilder one;
  one.node("n1").vm("v", {.on = "n1"});
  CHECK(reserve(one).tolerated == 0);
  CHECK(reserve(ClusterBuilder()).tolerated == 0);
}

TEST_CASE("reserve: a reserve that is undecided at the work limit does not hold") {
  const ClusterBuilder cluster = three({5, 3}, 5, 5);
  CHECK(reserve(cluster).proof == Proof::exact);
  const Reserve unknown = reserve(cluster, {.all_steps = 0});
  CHECK(unknown.proof == Proof::unknown);
  CHECK_FALSE(unknown.ok);
  CHECK(unknown.at_least);
  CHECK_FALSE(unknown.remedy);
}

TEST_CASE("reserve: the result is a lower bound if there are too many larger sets") {
  ClusterBuilder cluster;
  for (int n = 1; n <= 8; ++n) {
    cluster.node("n" + std::to_string(n));
    cluster.vm("v" + std::to_string(n), {.on = "n" + std::to_string(n)});
  }
  const Reserve some = reserve(cluster, {.beyond = 20});
  CHECK(some.tolerated == 1);
  CHECK(some.at_least);
  CHECK(some.ok);
  CHECK(some.proof == Proof::exact);
  CHECK(reserve(cluster).tolerated == 7);
}

TEST_CASE("reserve: the remedy is the least memory for one node, or the smallest migration") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(10)}).node("n2", {.memory = gib(10)});
  cluster.node("n3", {.memory = gib(10)});
  cluster.vm("db1", {.on = "n1", .memory = gib(7)}).vm("web1", {.on = "n2", .memory = gib(2)});
  cluster.vm("web2", {.on = "n2", .memory = gib(3)}).vm("web3", {.on = "n3", .memory = gib(4)});
  // If n1 fails, db1 needs 7 GiB, and the other nodes have 5 and 6 GiB free.
  const Reserve lost = reserve(cluster);
  CHECK(lost.blocking == std::vector<Blocking>{{{NodeId(1)}, cluster.vm_id("db1")}});
  CHECK(remedy(lost) == notice::remedy_either(notice::remedy_add_memory(Bytes{gib(1)}, "n3"),
                                              notice::remedy_migrate("web1", "n2", "n1")));
  // A remedy that could not be verified within the limits is not offered.
  CHECK_FALSE(remedy(reserve(cluster, {.all_steps = 0})));
  for (std::uint64_t steps = 0; steps < 200; steps += 10) {
    const auto found = reserve(cluster, {.remedy_steps = steps}).remedy;
    if (found && found->migration) CHECK(found->migration == lost.remedy->migration);
  }
  cluster.settings([](ClusterSettings& s) { s.overcommit.memory = 500; });
  for (const char* name : {"n1", "n2", "n3"}) cluster.node_state(name).facts.total.memory = gib(20);
  CHECK(reserve(cluster).remedy->memory->bytes == gib(2));
}

TEST_CASE("reserve: there is no remedy if neither memory nor a migration helps") {
  ClusterBuilder cluster = three({2}, 2, 2);
  cluster.declaration("v1").policy.placement->allow = {"n1"};
  const Reserve lost = reserve(cluster);
  CHECK_FALSE(lost.ok);
  CHECK_FALSE(lost.remedy);
}

TEST_CASE("reserve: a prover's cache does not change the result") {
  ClusterBuilder cluster = three({2, 3}, 4, 4);
  ReserveProver prover;
  for (const char* node : {"n1", "n2", "n3", "n2", "n1"}) {
    cluster.vm_state("v1").holders.clear();
    cluster.run("v1", node);
    const ClusterState state = cluster.build();
    CHECK(prover.prove(state, state.time) == reserve_of(state, state.time));
  }
}

TEST_CASE("reserve: a prover discards cached plans that are no longer valid") {
  // Both VMs of n1 go to n3.
  ClusterBuilder cluster = three({2, 3}, 9, 0);
  ReserveProver prover;
  ClusterState& state = cluster.state();
  SECTION("the VMs now have anti-affinity") {
    REQUIRE(prover.prove(state, state.time).ok);
    cluster.declaration("v1").policy.placement->anti_affinity = {"v2"};
  }
  SECTION("VMs are deleted, and another one grows") {
    cluster.vm("last", {.on = "n1", .memory = gib(1)});
    REQUIRE(prover.prove(state, state.time).ok);
    for (const char* name : {"v1", "last"}) {
      state.vms.erase(cluster.vm_id(name));
      state.config.vms.erase(name);
    }
    cluster.declaration("v2").domain.size.memory = gib(11);
  }
  SECTION("the new state does not contain the target node") {
    cluster.vm("w3", {.on = "n3", .memory = gib(1)});
    REQUIRE(prover.prove(state, state.time).ok);
    cluster.record_death("n3");
    state.nodes.erase(NodeId(3));
  }
  state.config.version = state.config.version.next();
  const Reserve again = prover.prove(state, state.time);
  CHECK_FALSE(again.ok);
  CHECK(again == reserve(cluster));
}

TEST_CASE("reserve: an undecided set is reported with its nodes and without a VM") {
  ClusterBuilder cluster = three({6, 6, 5}, 0, 0);
  for (auto& [id, node] : cluster.state().nodes) {
    cluster.node_declaration(node.name).fencing = {{"bmc"}};
    assume_devices_work(cluster.state(), id);
  }
  const ReserveReport report =
      report_reserve(cluster.build(), reserve(cluster, {.set_steps = 0}), cluster.state().time);
  CHECK_FALSE(report.ok);
  CHECK(report.proof == Proof::unknown);
  REQUIRE(report.blocking.size() == 1);
  CHECK(report.blocking[0].down == std::vector<std::string>{"n1"});
  CHECK(report.blocking[0].vm.empty());
}

TEST_CASE("reserve: no remedy is searched for if more than 64 sets fail") {
  ClusterBuilder cluster = ClusterBuilder().node("spare", {.memory = gib(1)});
  const auto add_full = [&](const std::string& name) {
    cluster.node(name, {.memory = gib(4)}).vm(name, {.on = name});
  };
  for (int n = 1; n <= 64; ++n) add_full("n" + std::to_string(n));
  CHECK(remedy(reserve(cluster)) == notice::remedy_add_memory(Bytes{gib(3)}, "spare"));
  add_full("n65");
  CHECK_FALSE(reserve(cluster).remedy);
}

TEST_CASE("reserve: without guaranteed VMs all failures are tolerated, without enumerating them") {
  ClusterBuilder cluster;
  for (int n = 1; n <= 64; ++n) cluster.node("n" + std::to_string(n));
  cluster.vm("batch", {.on = "n1", .preemptible = true});
  const Reserve found = reserve(cluster);
  CHECK(found.ok);
  CHECK(found.tolerated == 64);
  CHECK_FALSE(found.at_least);
}

TEST_CASE("reserve: a prover reloads the rules in a new epoch with the same version") {
  ClusterBuilder ours = three({}, 0, 0);
  ClusterBuilder theirs = ours;
  ours.vm("a", {.on = "n1"});
  theirs.vm("a", {.on = "n1", .placement = {.allow = {"n1"}}});
  theirs.state().position.epoch = ours.state().position.epoch.next();
  REQUIRE(ours.state().config.version == theirs.state().config.version);
  ReserveProver prover;
  CHECK(prover.prove(ours.state(), ours.state().time).ok);
  CHECK_FALSE(prover.prove(theirs.state(), theirs.state().time).ok);
}

TEST_CASE("reserve: the result for hundreds of VMs is exact, and respects their rules") {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(300), .vcpus = 1000, .provides = {"san"}});
  cluster.node("n2", {.memory = gib(200), .vcpus = 1000, .provides = {"san"}});
  cluster.node("n3", {.memory = gib(100), .vcpus = 1000});
  for (int i = 0; i < 300; ++i) {
    cluster.vm("v" + std::to_string(i), {.on = "n1", .memory = gib(1), .vcpus = 1});
  }
  const auto rules = [&](const char* vm) -> PlacementRules& {
    return cluster.declaration(vm).policy.placement.emplace();
  };
  rules("v1").anti_affinity = {"v2"};
  rules("v3").affinity = {"v4"};
  CHECK(reserve(cluster).ok);
  SECTION("one more GiB") {
    cluster.declaration("v3").domain.size.memory = gib(2);
  }
  SECTION("three VMs that exclude each other") {
    rules("v5").anti_affinity = {"v1", "v2"};
  }
  SECTION("too many VMs that need the storage") {
    for (int i = 99; i < 300; ++i) {
      cluster.declaration("v" + std::to_string(i)).policy.requires_ = std::set<std::string>{"san"};
    }
  }
  CHECK_FALSE(reserve(cluster).ok);
}

}  // namespace reserve_test

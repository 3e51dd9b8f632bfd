#include "clusterd/engine/vm/constraints/constraints.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace constraints_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

// Returns why VM "a" may not start on n1.
std::optional<Notice> exclusion(ClusterBuilder& cluster) {
  const auto no =
      check_constraints(cluster.state(), cluster.vm_id("a"), NodeId(1), cluster.state().time);
  return no ? std::optional(describe(*no)) : std::nullopt;
}

Notice lacks_memory(std::uint64_t needed, std::uint64_t free) {
  return notice::excluded_memory(Bytes{needed}, Bytes{free}, Bytes{needed - free}, std::nullopt);
}

ClusterBuilder pair() {
  return ClusterBuilder().node("n1").node("n2").vm("a");
}

}  // namespace

TEST_CASE("constraints: a healthy member accepts a VM without rules") {
  ClusterBuilder cluster = pair();
  CHECK_FALSE(exclusion(cluster));
}

TEST_CASE("constraints: a node that has never joined accepts no VM") {
  ClusterBuilder cluster = pair();
  const auto no =
      check_constraints(cluster.state(), cluster.vm_id("a"), NodeId(9), cluster.state().time);
  REQUIRE(no);
  CHECK(describe(*no) == notice::excluded_never_joined);
}

TEST_CASE("constraints: each node state that accepts no VM has its own reason") {
  ClusterBuilder cluster = pair();
  NodeState& node = cluster.node_state("n1");
  Member& member = cluster.state().view.voters[NodeId(1)];
  SECTION("joining") {
    member.phase = MemberPhase::joining;
    CHECK(exclusion(cluster) == notice::excluded_joining);
  }
  SECTION("demoted") {
    member.phase = MemberPhase::demoted;
    CHECK(exclusion(cluster) == notice::excluded_demoted);
  }
  SECTION("inventory pending") {
    member.inventory_done = false;
    CHECK(exclusion(cluster) == notice::excluded_inventory_pending);
  }
  SECTION("lost") {
    cluster.lose("n1");
    CHECK(exclusion(cluster) == notice::excluded_lost);
  }
  SECTION("confirmed dead") {
    cluster.record_death("n1");
    CHECK(exclusion(cluster) == notice::excluded_not_member);
  }
  SECTION("offline") {
    cluster.state().view.voters.erase(NodeId(1));
    node.clean_shutdown.emplace();
    CHECK(exclusion(cluster) == notice::excluded_offline);
  }
  SECTION("daemon down") {
    cluster.state().view.voters.erase(NodeId(1));
    cluster.state().view.daemon_down.insert(NodeId(1));
    CHECK(exclusion(cluster) == notice::excluded_daemon_down);
  }
  SECTION("fenced but alive") {
    node.dead[node.boot] = {};
    CHECK(exclusion(cluster) == notice::excluded_fenced_but_alive);
  }
  SECTION("undeclared") {
    cluster.state().config.nodes.erase("n1");
    CHECK(exclusion(cluster) == notice::excluded_undeclared);
  }
  SECTION("maintenance") {
    node.maintenance = true;
    CHECK(exclusion(cluster) == notice::excluded_maintenance);
  }
  SECTION("hypervisor") {
    node.facts.problem = "libvirt is down";
    CHECK(exclusion(cluster) ==
          notice::excluded_hypervisor(node_problem(cluster.state(), NodeId(1)).value()));
  }
}

TEST_CASE("constraints: fencing and post_fence_delay exclude a node, but a power query does not") {
  ClusterBuilder cluster = pair();
  NodeState& node = cluster.node_state("n1");
  node.power.emplace();
  node.power->kind = PowerOpKind::fence;
  CHECK(exclusion(cluster) == notice::excluded_fencing);
  node.power->kind = PowerOpKind::power_status;
  CHECK_FALSE(exclusion(cluster));
  node.settle_until = cluster.state().time + Duration(1);
  CHECK(exclusion(cluster) == notice::excluded_post_fence_delay);
  node.settle_until = cluster.state().time;
  CHECK_FALSE(exclusion(cluster));
}

TEST_CASE("constraints: requires, allow and avoid exclude nodes") {
  ClusterBuilder cluster = pair();
  VmPolicy& policy = cluster.declaration("a").policy;
  SECTION("requires") {
    policy.requires_ = {"san-a", "vlan-12"};
    cluster.node_declaration("n1").provides = {"san-a"};
    CHECK(exclusion(cluster) == notice::excluded_requires(std::vector{"vlan-12"}));
    cluster.node_declaration("n1").provides.insert("vlan-12");
    CHECK_FALSE(exclusion(cluster));
  }
  SECTION("allow") {
    policy.placement->allow = {"n2", "n3"};
    CHECK(exclusion(cluster) == notice::excluded_allow(std::vector{"n2", "n3"}));
    policy.placement->allow.insert("n1");
    CHECK_FALSE(exclusion(cluster));
  }
  SECTION("avoid") {
    policy.placement->avoid = {"n1"};
    CHECK(exclusion(cluster) == notice::excluded_avoid);
  }
}

TEST_CASE("constraints: anti-affinity applies regardless of which VM declares it") {
  ClusterBuilder cluster = pair().vm("b", {.on = "n1"});
  SECTION("declared by the VM that starts") {
    cluster.declaration("a").policy.placement->anti_affinity = {"b"};
    CHECK(exclusion(cluster) == notice::excluded_anti_affinity("b"));
  }
  SECTION("declared by the VM that runs") {
    cluster.declaration("b").policy.placement->anti_affinity = {"a"};
    CHECK(exclusion(cluster) == notice::excluded_anti_affinity("b"));
  }
}

TEST_CASE("constraints: affinity is transitive") {
  ClusterBuilder cluster = pair().vm("b").vm("c", {.on = "n2"});
  cluster.declaration("a").policy.placement->affinity = {"b"};
  cluster.declaration("c").policy.placement->affinity = {"b"};
  CHECK(exclusion(cluster) == notice::excluded_affinity("c", "n2"));
  cluster.vm_state("c").holders.clear();
  CHECK_FALSE(exclusion(cluster));
}

TEST_CASE("constraints: rules may come from a profile, and the VM's own replace them") {
  ClusterBuilder cluster = pair().vm("b", {.on = "n1"});
  cluster.state().config.profiles["apart"].placement.emplace().anti_affinity = {"a"};
  cluster.declaration("b").profile = "apart";
  CHECK_FALSE(exclusion(cluster));  // the VM's own empty rules apply
  cluster.declaration("b").policy.placement.reset();
  CHECK(exclusion(cluster) == notice::excluded_anti_affinity("b"));
}

TEST_CASE("constraints: a lack of memory or vCPUs is reported with the needed and free amounts") {
  ClusterBuilder cluster = pair();
  SECTION("even one byte too many is rejected") {
    const std::uint64_t size = GENERATE(gib(65), gib(64) + 1);
    cluster.declaration("a").domain.size.memory = size;
    CHECK(exclusion(cluster) == lacks_memory(size, gib(64)));
  }
  SECTION("vcpus are overcommitted fourfold by default") {
    cluster.declaration("a").domain.size.vcpus = 128;
    CHECK_FALSE(exclusion(cluster));
    cluster.declaration("a").domain.size.vcpus = 129;
    CHECK(exclusion(cluster) == notice::excluded_vcpus(129, 128, std::nullopt));
  }
}

TEST_CASE("constraints: a VM that may already be active on the node needs no more capacity") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(4)}).vm("a", {.on = "n1"});
  CHECK_FALSE(exclusion(cluster));
}

TEST_CASE("constraints: a deleted VM is rejected even if its name is declared again") {
  ClusterBuilder cluster = pair();
  cluster.vm_state("a").tombstone = true;
  CHECK(exclusion(cluster) == notice::placement_vm_undeclared);
}

TEST_CASE("constraints: start_after waits for a running dependency, until its timeout") {
  ClusterBuilder cluster = pair().vm("db").vm("web", {.start_after = {"db"}});
  const ClusterTime since = cluster.state().time;
  const auto waits = [&](Duration later) {
    return start_after_blocker(cluster.state(), cluster.vm_id("web"), since, since + later);
  };
  CHECK(waits(Duration(0)) == notice::start_after_not_running("db"));
  CHECK(waits(Duration(299999)) == notice::start_after_not_running("db"));
  CHECK_FALSE(waits(Duration(300000)));
  SECTION("it runs") {
    cluster.run("db", "n1");
    CHECK_FALSE(waits(Duration(0)));
    cluster.vm_state("db").operation.emplace();
    CHECK(waits(Duration(0)));  // its start has not finished
  }
  SECTION("it is paused") {
    cluster.run("db", "n1").vm_state("db").holders.begin()->second.state = DomainState::paused;
    CHECK(waits(Duration(0)));
  }
  SECTION("its health checks are pending, and then have never succeeded") {
    cluster.run("db", "n1").declaration("db").policy.health.emplace().guest_agent.emplace();
    CHECK(waits(Duration(0)) == notice::start_after_not_healthy("db"));
    cluster.vm_state("db").holders.begin()->second.health_reason =
        notice::external_message("no agent");
    CHECK_FALSE(waits(Duration(0)));
  }
  SECTION("its node is lost, so its last reported state is not trusted") {
    cluster.run("db", "n1").lose("n1");
    CHECK(waits(Duration(0)));
  }
  SECTION("it is not meant to run") {
    cluster.command("db", DesiredState::stopped);
    CHECK_FALSE(waits(Duration(0)));
  }
}

TEST_CASE("constraints: a partner that is being stopped for a relocation does not tie the VM") {
  ClusterBuilder cluster = pair().vm("b", {.on = "n2", .placement = {.affinity = {"a"}}});
  VmOperation& stop = cluster.vm_state("b").operation.emplace();
  stop.kind = VmOpKind::stop;
  stop.cause = Cause::restart_command;
  CHECK(exclusion(cluster) == notice::excluded_affinity("b", "n2"));
  stop.cause = Cause::maintenance;
  CHECK_FALSE(exclusion(cluster));
}

}  // namespace constraints_test

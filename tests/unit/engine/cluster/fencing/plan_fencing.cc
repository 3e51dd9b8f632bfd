#include "clusterd/engine/cluster/fencing/plan_fencing.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace plan_fencing_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

std::size_t planned(LoggedCluster& lab, PowerOpKind kind) {
  std::size_t count = 0;
  for (const OperatePower& intent : plan_power(lab.state(), lab.now()).intents) {
    if (intent.kind == kind && intent.target.node == n1) ++count;
  }
  return count;
}

void daemon_stays_down(LoggedCluster& lab) {
  lab.state().config.cluster.on_daemon_death = OnDaemonDeath::fence;
  lab.in_ring_without_daemon(n1);
  lab.wait(lab.state().config.cluster.timers.rejoin_timeout);
}

}  // namespace

TEST_CASE("fencing plan: a node is fenced once, and only if another node has quorum") {
  LoggedCluster lab;
  SECTION("it is lost") {
    lab.leaves_ring(n1);
  }
  SECTION("an operator requests it") {
    lab.must(lab.forced(NodeCommandKind::fence, "n1"));
  }
  SECTION("its daemon stays down") {
    daemon_stays_down(lab);
  }
  SECTION("its daemon stays down and an operator requests it") {
    daemon_stays_down(lab);
    lab.must(lab.forced(NodeCommandKind::fence, "n1"));
  }
  CHECK(planned(lab, PowerOpKind::fence) == 1);
  for (const char* name : {"n2", "n3"}) lab.node_state(name).facts.no_quorum = true;
  CHECK(planned(lab, PowerOpKind::fence) == 0);
}

TEST_CASE("fencing plan: a node whose daemon has rejoined is not powered on") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(FoundOff{lab.host("n1"), {"bmc-n1"}});
  CHECK(planned(lab, PowerOpKind::power_on) == 1);
  lab.joins(n1, {}, {});
  CHECK(planned(lab, PowerOpKind::power_on) == 0);
}

TEST_CASE("fencing plan: the reason for waiting is reported for a lost node") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  const auto why = [&] { return describe_fence_wait(lab.state(), n1, lab.now()); };
  SECTION("it has rejoined Corosync without its daemon") {
    lab.in_ring_without_daemon(n1);
    CHECK(why().contains(notice::fence_waits_for_daemon));
  }
  SECTION("it may be booting, until its device reports it as off") {
    lab.node_state("n1").loss->cold_start = true;
    CHECK(why().contains(notice::fence_waits_for_boot));
    lab.must(lab.power(PowerOpKind::power_status, "n1"));
    lab.must(lab.bmc_reports("n1", Power::off));
    CHECK(why() == notice::fence_attempt_pending(1));
  }
  SECTION("it is undeclared, so only its watchdog can fence it") {
    lab.state().config.nodes.erase("n1");
    lab.node_state("n1").watchdog = {lab.host("n1").boot, true, Duration(5000), Duration(5000), 3};
    CHECK(why().contains(notice::watchdog_wait_remaining));
  }
  CHECK_FALSE(why().contains(notice::fence_wait_confirm_dead));
  lab.state().disarm = Disarm{};
  lab.state().config.nodes.erase("n1");
  CHECK(why() == notice::fence_wait_confirm_dead);
}

TEST_CASE("fencing plan: only two spaced \"off\" results end the wait for a cleanly stopped node") {
  LoggedCluster lab;
  lab.must(Leave{lab.host("n1").boot}, n1);
  lab.leaves_ring(n1);
  const auto query = [&](Power status) {
    lab.must(lab.power(PowerOpKind::power_status, "n1"));
    lab.must(lab.bmc_reports("n1", status));
  };
  CHECK(planned(lab, PowerOpKind::power_status) == 1);
  query(Power::off);
  CHECK(planned(lab, PowerOpKind::power_status) == 0);
  bool is_confirmed = false;
  SECTION("the second result follows in time") {
    lab.wait(kOffInterval);
    CHECK(planned(lab, PowerOpKind::power_status) == 1);
    is_confirmed = true;
  }
  SECTION("it follows too soon") {
    lab.wait(kOffInterval - Duration(1));
  }
  SECTION("it follows minutes later") {
    lab.wait(std::chrono::minutes(2));
  }
  SECTION("the device has reported \"on\" in between") {
    query(Power::on);
    lab.wait(kOffInterval);
  }
  SECTION("the host may be suspended") {
    lab.node_state("n1").facts.may_sleep = true;
    lab.wait(kOffInterval);
  }
  SECTION("the cluster has been disarmed") {
    lab.must(ClusterCommandEntry{ClusterCommandKind::disarm});
    lab.wait(kOffInterval);
  }
  query(Power::off);
  CHECK(is_dead(lab.state(), lab.host("n1")) == is_confirmed);
  CHECK(planned(lab, PowerOpKind::fence) + planned(lab, PowerOpKind::power_on) == 0);
}

TEST_CASE("fencing plan: a cleanly stopped node is powered on only if its fence powered it off") {
  LoggedCluster lab;
  lab.must(Leave{lab.host("n1").boot}, n1);
  lab.leaves_ring(n1);
  const Power found = GENERATE(Power::on, Power::off);
  lab.must(lab.power(PowerOpKind::power_status, "n1"));
  lab.must(lab.bmc_reports("n1", found));
  lab.wait(lab.state().config.cluster.timers.rejoin_timeout);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.must(lab.bmc_reports("n1", Power::off));
  REQUIRE(is_dead(lab.state(), lab.host("n1")));
  CHECK(planned(lab, PowerOpKind::power_on) == (found == Power::on ? 1 : 0));
}

TEST_CASE("fencing plan: the lower-priority node of a pair delays fencing only while it is alone") {
  ClusterBuilder pair;
  pair.node("n1").node("n2").vm("web", {.on = "n2"});
  CHECK(fence_delay(pair.state(), n2) == Duration(0));
  CHECK(fence_delay(pair.lose("n2").state(), n2) > Duration(0));
}

TEST_CASE("quorum node: its exemption needs the role and a report of its latest daemon") {
  LoggedCluster lab;
  lab.node_declaration("n3").role = NodeRole::quorum;
  lab.node_state("n3").facts.no_hypervisor = true;
  CHECK_FALSE(may_run_unreported_vms(lab.state(), n3));
  const NodeState before = lab.node_state("n3");
  SECTION("it has another role") {
    lab.node_declaration("n3").role = NodeRole::worker;
    CHECK(node_problem(lab.state(), n3) == notice::node_lacks_hypervisor());
  }
  SECTION("libvirt has appeared") {
    lab.node_state("n3").facts.problem = "a socket exists";
  }
  SECTION("its daemon has restarted") {
    lab.joins(n3, before.boot, before.machine);
  }
  SECTION("it has rebooted, and its daemon has not joined") {
    lab.leaves_ring(n3);
    CHECK_FALSE(may_run_unreported_vms(lab.state(), n3));
    lab.in_ring_without_daemon(n3);
  }
  lab.leaves_ring(n3);
  CHECK(may_run_unreported_vms(lab.state(), n3));
}

}  // namespace plan_fencing_test

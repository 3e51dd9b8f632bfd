#include "clusterd/engine/placement/protection/downtime.h"

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace downtime_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

constexpr Duration kDetection{2200};

// web runs on n1, whose BMC responds within 100 ms.
struct Lab : ClusterBuilder {
  Lab() {
    node("n1").node("n2").node("n3").vm("web", {.on = "n1"}).vm("db", {.on = "n2"});
    node_declaration("n1").fencing = {{"bmc"}};
    node_state("n1").device_status["bmc"] = {node_state("n1").boot, Power::on, state().time, "",
                                             Duration(100)};
  }
  void happened(EventKind kind, std::int64_t at, const std::string& vm, const std::string& node) {
    HistoryEvent event;
    event.sequence = state().next_event++;
    event.kind = kind;
    event.at = ClusterTime{at};
    if (!vm.empty()) event.vm = vm_id(vm);
    if (!node.empty()) event.node = node_id(node);
    state().history[event.sequence] = event;
  }
  std::optional<DowntimeReport> predicted(const std::string& vm) {
    return Downtime(state(), kDetection).predicted(vm_state(vm), vm_id(vm));
  }
};

}  // namespace

TEST_CASE("downtime: the prediction includes the part of a lock lease that remains") {
  Lab lab;
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1700, "web", "n1");
  WatchedDisks& disks = lab.vm_state("web").disks.watched.emplace();
  disks = {lab.host("n1"), lab.vm_state("web").generation};
  disks.disks["vda"] = {DiskIo::ok, DiskLock::leased, Duration(1000)};
  CHECK(lab.predicted("web")->locked == Duration(0));
  disks.disks["vdb"] = {DiskIo::ok, DiskLock::leased, Duration(90'000)};
  CHECK(lab.predicted("web")->total() == Duration(90'000 + 2000 + 700));  // a retry and the start
  disks.disks["vdc"] = {DiskIo::ok, DiskLock::permanent};
  CHECK_FALSE(lab.predicted("web"));
}

TEST_CASE("downtime: the prediction adds the observed fencing and start times") {
  Lab lab;
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1700, "web", "n1");
  REQUIRE(lab.predicted("web"));
  CHECK(*lab.predicted("web") ==
        DowntimeReport{kDetection, Duration(300), Duration(200), Duration(700)});
  CHECK(lab.predicted("web")->total() == Duration(3400));

  SECTION("an observed fence takes precedence over the query time of the device") {
    lab.happened(EventKind::fence_started, 5000, "", "n1");
    lab.happened(EventKind::node_dead, 5900, "", "n1");
    CHECK(lab.predicted("web")->fenced == Duration(900));
  }
  SECTION("a failed fence is ignored") {
    lab.happened(EventKind::fence_started, 5000, "", "n1");
    lab.happened(EventKind::fence_failed, 65000, "", "n1");
    lab.happened(EventKind::node_dead, 70000, "", "n1");
    CHECK(lab.predicted("web")->fenced == Duration(200));
  }
  SECTION("a fast fence is measured from its start, not from the loss") {
    lab.happened(EventKind::node_lost, 5000, "", "n1");
    lab.happened(EventKind::fence_started, 5300, "", "n1");
    lab.happened(EventKind::node_dead, 5800, "", "n1");
    lab.happened(EventKind::failover_done, 7000, "", "");
    CHECK(lab.predicted("web")->fenced == Duration(500));
  }
  SECTION("a failed start is not measured up to a later manual start") {
    lab.happened(EventKind::vm_starting, 5000, "web", "n1");
    lab.happened(EventKind::vm_failed, 6000, "web", "n1");
    lab.happened(EventKind::vm_running, 90'000, "web", "n1");
    CHECK(lab.predicted("web")->started == Duration(700));
  }
  SECTION("the watchdog wait applies if no level is usable") {
    lab.node_declaration("n1").fencing = {{"pdu", "bmc"}};
    lab.node_state("n1").watchdog = WatchdogStatus{.boot = lab.host("n1").boot, .armed = true};
    lab.state().config.cluster.watchdog.wait = Duration(90'000);
    CHECK(lab.predicted("web")->fenced == Duration(90'000));
  }
  SECTION("the response time of a slow device counts four times") {
    lab.node_state("n1").device_status["bmc"].query_duration = Duration(20'000);
    CHECK(lab.predicted("web")->fenced == Duration(79'400));
  }
}

TEST_CASE("downtime: times from a failover take precedence over earlier ones") {
  Lab lab;
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 5000, "web", "n1");
  lab.happened(EventKind::node_lost, 9000, "", "n1");
  lab.happened(EventKind::node_dead, 9000, "", "n1");  // by the power pre-check
  lab.happened(EventKind::vm_starting, 9000, "web", "n2");
  lab.state().history[lab.state().history.rbegin()->first].cause = Cause::node_lost;
  lab.happened(EventKind::vm_running, 9800, "web", "n2");
  CHECK(lab.predicted("web")->started == Duration(800));
  CHECK(lab.predicted("web")->fenced == Duration(0));
  SECTION("a later confirm-dead is not measured as a fence") {
    lab.happened(EventKind::node_lost, 20'000, "", "n1");
    lab.happened(EventKind::node_dead, 80'000, "", "n1");
    CHECK(lab.predicted("web")->fenced == Duration(0));
  }
}

TEST_CASE("downtime: a VM without an observed start is assumed to be as slow as the slowest") {
  Lab lab;
  lab.happened(EventKind::vm_starting, 1000, "db", "n2");
  lab.happened(EventKind::vm_running, 3000, "db", "n2");
  REQUIRE(lab.predicted("web"));
  CHECK(lab.predicted("web")->started == Duration(2000));
}

TEST_CASE("downtime: start_after dependencies on the same node add to the prediction") {
  Lab lab;
  lab.vm("front", {.on = "n1"});
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1700, "web", "n1");
  lab.happened(EventKind::guest_agent_up, 21'000, "web", "n1");
  lab.happened(EventKind::vm_starting, 1000, "front", "n1");
  lab.happened(EventKind::vm_running, 1400, "front", "n1");
  const auto started = [&] { return lab.predicted("front")->started; };
  auto& policy = lab.state().config.vms["front"].policy;
  CHECK(started() == Duration(400));
  policy.start_after = {"db"};  // db keeps running on n2
  CHECK(started() == Duration(400));
  policy.start_after = {"web"};
  CHECK(started() == Duration(1100));
  lab.state().config.vms["web"].policy.health.emplace().guest_agent.emplace();
  CHECK(started() == Duration(20'400));
  lab.state().config.cluster.timers.start_after_timeout = Duration(5000);
  CHECK(started() == Duration(5400));
}

TEST_CASE("downtime: parallel_starts_per_node delays VMs with a lower priority") {
  Lab lab;
  lab.vm("front", {.on = "n1"}).vm("last", {.on = "n1"});
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1700, "web", "n1");
  lab.state().config.vms["web"].policy.priority = 900;
  lab.state().config.vms["last"].policy.priority = 100;
  lab.state().config.cluster.parallel_starts_per_node = 1;  // n2 and n3 share them
  CHECK(lab.predicted("web")->started == Duration(700));
  CHECK(lab.predicted("front")->started == Duration(700));
  CHECK(lab.predicted("last")->started == Duration(1400));
  lab.node_declaration("n3").role = NodeRole::backup;
  CHECK(lab.predicted("front")->started == Duration(1400));
  CHECK(lab.predicted("last")->started == Duration(2100));
}

TEST_CASE("downtime: only usable nodes share the starts, and only a limit queues them") {
  Lab lab;
  lab.vm("first", {.on = "n1", .priority = 900});
  lab.declaration("web").policy = {};
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1700, "web", "n1");
  lab.state().config.cluster.parallel_starts_per_node = 1;
  SECTION("undeclared") {
    lab.state().config.nodes.erase("n3");
  }
  SECTION("demoted") {
    lab.state().view.voters.at(NodeId(3)).phase = MemberPhase::demoted;
  }
  CHECK(lab.predicted("web")->started == Duration(1400));
  lab.state().config.cluster.parallel_starts_per_node.reset();
  CHECK(lab.predicted("web")->started == Duration(700));
}

TEST_CASE("downtime: a chain of running dependencies is followed for eight links") {
  Lab lab;
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 2000, "web", "n1");
  lab.vm("v0", {.on = "n1"});
  for (int i = 1; i <= 9; ++i) {
    lab.vm("v" + std::to_string(i), {.on = "n1", .start_after = {"v" + std::to_string(i - 1)}});
  }
  lab.declaration("v8").policy.health.emplace().guest_agent.emplace();  // no boot time was observed
  CHECK(lab.predicted("v9")->started == Duration(9000));
  SECTION("a dependency should not run") {
    lab.command("v7", DesiredState::stopped);
  }
  SECTION("a dependency is not running") {
    lab.vm_state("v7").holders.clear();
  }
  CHECK(lab.predicted("v9")->started == Duration(2000));
}

TEST_CASE("downtime: there is no prediction if an input is unknown") {
  Lab lab;
  CHECK_FALSE(lab.predicted("web"));  // no start was observed
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1700, "web", "n1");
  CHECK_FALSE(Downtime(lab.state(), Duration(0)).predicted(lab.vm_state("web"), lab.vm_id("web")));
  SECTION("its node cannot be fenced") {
    lab.node_declaration("n1").fencing.clear();
  }
  SECTION("its device was not timed") {
    lab.node_state("n1").device_status["bmc"].query_duration = {};
  }
  SECTION("it runs nowhere") {
    lab.vm_state("web").holders.clear();
  }
  SECTION("it should not run") {
    lab.command("web", DesiredState::stopped);
  }
  CHECK_FALSE(lab.predicted("web"));
}

TEST_CASE("downtime: the last failover is measured from the failure and reported for a day") {
  Lab lab;
  FailoverRecord& record = lab.state().failovers[4];
  record.ring = ClusterTime{1'000'000};
  record.view_installed = record.ring + Duration(800);
  VmRecovery& recovery = record.vms[lab.vm_id("web")];
  const auto measured = [&](ClusterTime now) {
    return Downtime(lab.state(), kDetection).measured(lab.vm_id("web"), now);
  };
  CHECK_FALSE(measured(record.ring));
  recovery.active = record.ring + Duration(1500);
  CHECK(measured(record.ring + Duration(5000)) == kDetection + Duration(1500));
  CHECK_FALSE(measured(record.ring + Duration(std::chrono::hours(24))));
  CHECK_FALSE(Downtime(lab.state(), kDetection).measured(lab.vm_id("db"), record.ring));
}

TEST_CASE("downtime: each tier of VMs adds one start, regardless of the number of chains") {
  Lab lab;
  lab.state().config.cluster.parallel_starts_per_node.reset();
  lab.happened(EventKind::vm_starting, 1000, "web", "n1");
  lab.happened(EventKind::vm_running, 1100, "web", "n1");
  std::set<std::string> below;
  for (int tier = 1; tier <= 8; ++tier) {
    std::set<std::string> names;
    for (int i = 0; i < 30; ++i) names.insert("vm" + std::to_string(100 * tier + i));
    for (const std::string& name : names) lab.vm(name, {.on = "n1", .start_after = below});
    below = names;
  }
  CHECK(lab.predicted("vm800").value().started == Duration(800));
}

}  // namespace downtime_test

#include "clusterd/engine/data/plan_tests/site_tests.h"

#include "clusterd/base/serialize.h"
#include "clusterd/engine/data/plan_tests/site_test_executor.h"
#include "clusterd/notices/site_test.h"
#include "tests/support/component_bench.h"
#include "tests/support/tasks.h"

namespace clusterd::test::site_test_rules {
namespace {

using namespace std::chrono_literals;
using enum SiteTestOutcome;

// n1 receives the plan shop, whose VMs app and db have recovery points.
struct TestBench : ComponentBench {
  SiteTestExecutor executor;
  std::map<VmId, VmReplication> observed;

  TestBench() {
    cluster.vm("app", {}).vm("db", {});
    auto& config = cluster.state().config;
    config.recovery_plans["shop"] = {.site = "north", .vms = {"app", "db"}, .received = true};
    plan() = {.site = "north", .receiving_node = self_boot()};
    for (const char* name : {"app", "db"}) {
      plan().vms[cluster.vm_id(name)] = {{DiskRole::replica, true}};
    }
  }

  PlanState& plan() { return cluster.state().sites.plans["shop"]; }
  RecoveryPlan& declared() { return cluster.state().config.recovery_plans.at("shop"); }
  const OpenSiteTest* open() { return open_site_test(state(), "shop"); }
  std::optional<Notice> command(SiteTestRequest request) {
    return cluster.deliver(SiteTestCommand{std::move(request)}).rejection;
  }
  void step(Duration elapsed = 0s) {
    next_step(elapsed);
    forget_proposals();
    executor.reconcile(*this, observed);
  }
  OpId begin(bool keep = false) {
    REQUIRE(command({.plan = "shop", .keep = keep}) == std::nullopt);
    step();
    return only<RunSiteTest>().test;
  }
  void report(const OpId& test, SiteTestOutcome outcome, bool ended) {
    executor.on(*this, SiteTestProgressed{test, {2, SiteTestResult{outcome}, ended}});
    step();
    cluster.must(only<ReportSiteTest>(), n1);
  }
  std::optional<ControlReply> reply(const OpId& test, bool end = false) {
    return task_reply(state(), {test}, end ? TaskGoal::end : TaskGoal::result);
  }
};

TEST_CASE_METHOD(TestBench, "A plan is tested only at a standby that has a point of every VM") {
  CHECK(command({"mail"}) == notice::site_test_unknown_plan);
  SECTION("the owner") {
    plan().home = true;
    CHECK(command({"shop"}) == notice::site_test_at_owner);
  }
  SECTION("a missing point") {
    plan().vms.begin()->second.has_point = false;
    CHECK(command({"shop"}) == notice::site_test_no_point);
  }
  SECTION("no receiving node") {
    plan().receiving_node.reset();
    CHECK(command({"shop"}) == notice::site_test_no_node);
  }
  SECTION("too little memory") {
    cluster.vm_state("db").size.memory = 1ULL << 50;
    CHECK(command({"shop"}) == notice::site_test_no_memory);
  }
  SECTION("a restore test that uses the memory") {
    cluster.vm("large", {}).vm_state("large").size.memory = 1ULL << 50;
    BackupJob& job = cluster.state().backups.jobs[OpId{}];
    job.task = {BackupJobKind::test, cluster.vm_id("large"), "vault"};
    job.run.emplace().executor = self_boot();
    CHECK(site_test_blocker(state(), "shop", false) == notice::site_test_no_memory);
  }
  SECTION("an earlier point of a storage adapter") {
    declared().storage_adapter = "rbd-mirror";
    CHECK(command({.plan = "shop", .point = cluster.now()}) == notice::site_test_no_history);
  }
  CHECK(open() == nullptr);
  CHECK(preview_site_test(state(), {.plan = "shop", .point = cluster.now()}).code ==
        ReplyCode::rejected);
}

TEST_CASE_METHOD(TestBench,
                 "The request of a plan test has the order and the commands of its VMs") {
  auto& vms = cluster.state().config.vms;
  vms["db"].policy.priority = 1000;
  vms["app"].policy.start_after = {"db", "web"};
  declared().after_start["app"] = {"/readdress"};
  begin();
  const RunSiteTest request = only<RunSiteTest>();
  REQUIRE(request.vms.size() == 2);
  CHECK(request.vms[0].name == "db");
  CHECK(request.vms[1].start_after == std::vector<std::string>{"db"});
  CHECK(request.vms[1].after_start == std::vector<std::string>{"/readdress", state().name});
}

TEST_CASE_METHOD(TestBench, "A plan test succeeds only if it has passed and its copies are gone") {
  const SiteTestOutcome outcome = GENERATE(passed, incomplete, failed, aborted);
  const PlanState before = plan();
  const OpId test = begin();
  CHECK(command({"shop"}) == std::nullopt);
  CHECK(open()->id == test);
  CHECK(command({.plan = "shop", .keep = true}) == notice::site_test_open);
  report(test, outcome, false);
  CHECK_FALSE(reply(test));
  report(test, outcome, true);
  CHECK((reply(test).value().code == ReplyCode::done) == (outcome == passed));
  CHECK(from_bytes<FinishedSiteTest>(reply(test)->payload).value().result.outcome == outcome);
  CHECK(plan().generation == before.generation);
  step();
  CHECK(effects().empty());
}

TEST_CASE_METHOD(TestBench, "Kept copies stay until end-test, which does not change the result") {
  const OpId test = begin(true);
  report(test, passed, false);
  CHECK(reply(test).value().notices.back() == notice::site_test_kept);
  step(1h);
  CHECK(effects().empty());
  CHECK(command({.plan = "shop", .end = true}) == std::nullopt);
  CHECK_FALSE(reply(test, true));
  step();
  CHECK(only<EndSiteTest>().test == test);
  report(test, aborted, true);
  CHECK(reply(test, true).value().code == ReplyCode::done);
  CHECK(site_tests(state(), "shop")->last.value().result.outcome == passed);
}

TEST_CASE_METHOD(TestBench, "The copies of a plan test make way for everything else") {
  const OpId test = begin(true);
  SECTION("a failover") {
    plan().generation = PlanGeneration(1);
    cluster.must(Tick{});
  }
  SECTION("another receiving node") {
    plan().receiving_node = cluster.host("n2");
    cluster.must(Tick{});
  }
  SECTION("a VM that needs their memory") {
    open_operation(VmOpKind::start);
    web_state().size.memory = 1ULL << 50;
  }
  SECTION("the loss of quorum") {
    membership.quorum.quorate = false;
  }
  step();
  CHECK(only<EndSiteTest>().test == test);
}

TEST_CASE_METHOD(TestBench, "A plan test ends with its daemon, and the last result stays") {
  report(begin(), failed, true);
  const OpId test = begin();
  CHECK(cluster.deliver(ReportSiteTest{"shop", test, {2, SiteTestResult{passed}}}, n2).rejection ==
        notice::site_test_stale);
  cluster.in_ring_without_daemon(n1);
  CHECK(open() == nullptr);
  CHECK(reply(test).value().notices.front() == notice::site_test_aborted);
  CHECK(site_tests(state(), "shop")->last.value().result.outcome == failed);
}

TEST_CASE_METHOD(TestBench, "A test of an earlier point does not hide the failure of the newest") {
  report(begin(), failed, true);
  REQUIRE(command({.plan = "shop", .point = cluster.now()}) == std::nullopt);
  step();
  const OpId test = only<RunSiteTest>().test;
  report(test, passed, true);
  CHECK(reply(test).value().code == ReplyCode::done);
  CHECK(site_tests(state(), "shop")->last.value().result.outcome == failed);
}

TEST_CASE_METHOD(TestBench, "test_every repeats a test, and an aborted one stays due") {
  step();
  CHECK(effects().empty());
  declared().test_every = 24h;
  const auto run_scheduled = [&](SiteTestOutcome outcome) {
    cluster.must(only<StartSiteTest>(), n1);
    step();
    report(only<RunSiteTest>().test, outcome, true);
  };
  step();
  run_scheduled(passed);
  const ClusterTime due = cluster.now() + 24h;
  step(23h);
  CHECK(none<StartSiteTest>());
  CHECK(cluster.deliver(StartSiteTest{"shop"}, n1).rejection == notice::site_test_not_due);
  step(1h);
  run_scheduled(aborted);
  CHECK(site_test_due(state(), "shop") == due);
  step(59min);
  CHECK(none<StartSiteTest>());
  step(1min);
  CHECK_FALSE(none<StartSiteTest>());
}

TEST_CASE_METHOD(TestBench, "A dry run is rejected exactly like a real test") {
  const ControlReply possible = preview_site_test(state(), {"shop"});
  CHECK(possible.code == ReplyCode::done);
  CHECK(possible.notices.at(0) == notice::site_test_possible);
  plan().receiving_node.reset();
  CHECK(preview_site_test(state(), {"shop"}).notices.at(0) == command({"shop"}));
}

}  // namespace
}  // namespace clusterd::test::site_test_rules

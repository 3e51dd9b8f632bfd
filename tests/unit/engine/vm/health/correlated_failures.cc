#include "clusterd/engine/vm/health/correlated_failures.h"

#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace correlated_failures_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// web and db on n1 have just failed together, and mail runs on n2.
struct FailedTogether : LoggedCluster {
  FailedTogether() {
    vm("db", {.on = "n1"}).vm("mail", {.on = "n2", .needs = {"san"}});
    for (auto& [name, vm] : state().config.vms.edit_all())
      vm.policy.health.emplace().guest_agent.emplace();
    report("web", Health::unhealthy);
    report("db", Health::unhealthy);
  }
  void report(const std::string& name, Health health) {
    must(ReportVm{vm_id(name), {}, DomainState::running, {}, false, health},
         active_on(vm_state(name)).value().node);
  }
  std::set<std::string> stopped() {
    std::set<std::string> names;
    for (const Body& intent : plan_vms(state(), now()).intents) {
      names.insert(state().vms.at(std::get<StopVm>(intent).vm).name);
    }
    return names;
  }
};

}  // namespace

TEST_CASE("correlated failures: a VM that stays unhealthy is restarted one grace period later") {
  FailedTogether lab;
  const ClusterTime began = lab.now();
  lab.wait(kCorrelationGrace * 2);
  lab.report("db", Health::healthy);
  CHECK(lab.node_state("n1").correlated_failure.value().since == began);
  CHECK(lab.stopped().empty());
  lab.wait(kCorrelationGrace);
  CHECK(lab.stopped() == std::set<std::string>{"web"});
}

TEST_CASE("correlated failures: serial restarts do not delay an unrelated VM") {
  FailedTogether lab;
  lab.wait(kMaxCorrelationDelay);
  lab.report("mail", Health::unhealthy);
  CHECK(lab.stopped() == std::set<std::string>{"mail", "web"});
}

TEST_CASE("correlated failures: an unhealthy VM that is deleted or has no checks is not stopped") {
  FailedTogether lab;
  SECTION("deleted") {
    lab.vm_state("mail").tombstone = true;
  }
  SECTION("no checks") {
    lab.declaration("mail").policy.health.emplace();
  }
  lab.report("mail", Health::unhealthy);
  CHECK_FALSE(restarts_when_unhealthy(lab.state(), lab.vm_state("mail")));
  CHECK(lab.stopped().empty());
}

}  // namespace correlated_failures_test

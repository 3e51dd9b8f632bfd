// Guests that fail their checks together: who is left alone, and for how long.
#include <catch2/catch.hpp>

#include "clusterd/engine/guest_stalls.h"
#include "clusterd/engine/planner.h"
#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

namespace {

// web and db on n1 have just failed together; mail on n2 is well.
struct Stalled : LoggedCluster {
  Stalled() {
    vm("db", {.on = "n1"}).vm("mail", {.on = "n2", .needs = {"san"}});
    for (auto& [name, vm] : state().config.vms) vm.policy.health.emplace().guest_agent.emplace();
    is("web", Health::unhealthy);
    is("db", Health::unhealthy);
  }
  void is(const std::string& name, Health health) {
    must(Report{vm_id(name), {}, DomainState::running, {}, false, health},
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

TEST_CASE("stalls: who stays unhealthy is restarted a grace after the end, however late that is") {
  Stalled lab;
  const ClusterTime began = lab.now();
  lab.wait(kStallGrace * 2);
  lab.is("db", Health::healthy);
  CHECK(lab.node_state("n1").stall.value().since == began);
  CHECK(lab.stopped().empty());
  lab.wait(kStallGrace);
  CHECK(lab.stopped() == std::set<std::string>{"web"});
}

TEST_CASE("stalls: one guest at a time holds up nobody who has no part in it") {
  Stalled lab;
  lab.wait(kStallMost);
  lab.is("mail", Health::unhealthy);
  CHECK(lab.stopped() == std::set<std::string>{"mail", "web"});
}

TEST_CASE("stalls: nothing is done about the health of a VM that is deleted, or has no checks") {
  Stalled lab;
  SECTION("deleted") { lab.vm_state("mail").tombstone = true; }
  SECTION("no checks") { lab.declaration("mail").policy.health.emplace(); }
  lab.is("mail", Health::unhealthy);
  CHECK_FALSE(heals(lab.state(), lab.vm_state("mail")));
  CHECK(lab.stopped().empty());
}

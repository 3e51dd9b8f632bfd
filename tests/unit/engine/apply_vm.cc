// What apply notes of VMs whose operations end.
#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("apply: the failure of a guest that was stopped for its health says so") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("web", {.on = "n1"});
  VmOperation stop;
  stop.id = {Epoch(1), LogIndex(7)};
  stop.kind = VmOpKind::stop;
  stop.executor = cluster.host("n1");
  stop.cause = Cause::unhealthy;
  cluster.vm_state("web").operation = stop;
  ClusterState state = cluster.build();
  Message ended;
  ended.epoch = state.position.epoch;
  ended.incarnation = state.view.members.at(NodeId(1)).incarnation;
  ended.stamp = state.time;
  ended.body = VmClosed{stop.id, cluster.vm_id("web"), Outcome::done, DomainState::absent, ""};
  REQUIRE(apply(state, {NodeId(1), ended, Digest(1)}).refusal.empty());
  CHECK(state.vms.at(cluster.vm_id("web")).next_cause == Cause::restart_in_place);
  REQUIRE_FALSE(state.history.empty());
  const HistoryEvent& failed = state.history.rbegin()->second;
  CHECK(failed.kind == EventKind::vm_failed);
  CHECK(failed.cause == Cause::unhealthy);
}

namespace {

// web is unhealthy, and has been without its disk for a minute: either is a cause to stop it.
struct Ailing : LoggedCluster {
  Ailing() {
    declaration("web").policy.health.emplace().guest_agent.emplace();
    declaration("web").policy.on_io_error = OnIoError::relocate;
    must(Report{web, {}, DomainState::paused_io_error, {}, false, Health::unhealthy}, n1);
    wait(Duration(60000));
  }
  StopVm stop(Cause cause) { return {web, {}, host("n1"), cause}; }
  VmClosed stopped() { return {vm_state("web").operation.value().id, web, Outcome::done}; }
};

}  // namespace

TEST_CASE("apply: a VM that was disabled is not stopped for its health") {
  Ailing lab;
  lab.must(OrderVm{lab.web, VmOrderKind::disable});
  CHECK(lab.say(lab.stop(Cause::unhealthy)).refusal == "it is not wanted running");
}

TEST_CASE("apply: a stop that an operator has come to want as well is no failure") {
  Ailing lab;
  lab.must(lab.stop(GENERATE(Cause::unhealthy, Cause::io_error)));
  lab.must(OrderVm{lab.web, VmOrderKind::stop});
  lab.must(lab.stopped(), n1);
  CHECK(lab.events(EventKind::vm_failed).empty());
  CHECK(lab.events(EventKind::vm_stopped).size() == 1);
}

TEST_CASE("apply: the history tells where the evidence of a stopped guest is kept") {
  Ailing lab;
  lab.must(lab.stop(Cause::unhealthy));
  VmClosed end = lab.stopped();
  end.evidence = "web-17";
  lab.must(end, n1);
  CHECK_THAT(lab.events(EventKind::vm_evidence).at(0).text, Catch::Contains("on n1 as web-17"));
}

TEST_CASE("apply: a guest that may not relocate any more when it has stopped avoids no host") {
  Ailing lab;
  lab.must(lab.stop(Cause::io_error));
  lab.declaration("web").policy.restart.emplace().relocations = 0;
  lab.must(lab.stopped(), n1);
  CHECK(lab.vm_state("web").failures.given_up);
  CHECK(lab.vm_state("web").failures.avoid_until.empty());
}

TEST_CASE("apply: a stop that is called done has failed if the guest is still there") {
  Ailing lab;
  lab.must(lab.stop(Cause::io_error));
  VmClosed end = lab.stopped();
  end.state = DomainState::running;
  lab.must(end, n1);
  CHECK(lab.vm_state("web").stops_failed == 1);
  CHECK(active_on(lab.vm_state("web")) == lab.host("n1"));
}

TEST_CASE("apply: a start is blamed on start_after_timeout only when that is over") {
  LoggedCluster lab;
  lab.vm("db").vm("app", {.start_after = {"db"}}).vm_state("app").eligible_since = lab.now();
  const bool over = GENERATE(false, true);
  if (over) lab.wait(lab.state().config.cluster.timers.start_after_timeout);
  lab.must(StartVm{lab.vm_id("app"), {}, lab.host("n2")});
  CHECK(lab.events(EventKind::alarm).empty() == !over);
}

TEST_CASE("apply: a deleted VM is known until the last host that may run it is dead") {
  LoggedCluster lab;
  lab.run("web", "n3").lose("n1").lose("n3");
  lab.delete_vm("web");
  lab.must(lab.forced(NodeOrderKind::confirm_dead, "n1"));
  CHECK(vm_by_name(lab.state(), "web") == lab.web);
  lab.must(lab.forced(NodeOrderKind::confirm_dead, "n3"));
  CHECK_FALSE(vm_by_name(lab.state(), "web"));
}

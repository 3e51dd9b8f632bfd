#include "clusterd/notices/vm.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace apply_vm_test {

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("apply: the failure event of a VM that was stopped as unhealthy has that cause") {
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
  ended.incarnation = state.view.voters.at(NodeId(1)).incarnation;
  ended.stamp = state.time;
  ended.body =
      VmOperationResult{stop.id, cluster.vm_id("web"), Outcome::done, DomainState::absent, ""};
  REQUIRE_FALSE(apply(state, {NodeId(1), ended, Digest(1)}).rejection);
  CHECK(state.vms.at(cluster.vm_id("web")).next_cause == Cause::restart_in_place);
  REQUIRE_FALSE(state.history.empty());
  const HistoryEvent& failed = state.history.rbegin()->second;
  CHECK(failed.kind == EventKind::vm_failed);
  CHECK(failed.cause == Cause::unhealthy);
}

namespace {

// web is unhealthy, and has been paused by an I/O error for a minute. Either justifies a stop.
struct FailingVm : LoggedCluster {
  FailingVm() {
    declaration("web").policy.health.emplace().guest_agent.emplace();
    declaration("web").policy.on_io_error = OnIoError::relocate;
    must(ReportVm{web, {}, DomainState::paused_io_error, {}, false, Health::unhealthy}, n1);
    wait(Duration(60000));
  }
  StopVm stop(Cause cause) { return {web, {}, host("n1"), cause}; }
  VmOperationResult stopped() { return {vm_state("web").operation.value().id, web, Outcome::done}; }
};

}  // namespace

TEST_CASE("apply: an unmanaged VM is not stopped when it is unhealthy") {
  FailingVm lab;
  lab.must(VmCommandEntry{lab.web, VmCommandKind::unmanage});
  CHECK(lab.deliver(lab.stop(Cause::unhealthy)).rejection == notice::vm_should_not_run);
}

TEST_CASE("apply: a stop that an operator has also requested does not count as a failure") {
  FailingVm lab;
  lab.must(lab.stop(GENERATE(Cause::unhealthy, Cause::io_error)));
  lab.must(VmCommandEntry{lab.web, VmCommandKind::stop});
  lab.must(lab.stopped(), n1);
  CHECK(lab.events(EventKind::vm_failed).empty());
  CHECK(lab.events(EventKind::vm_stopped).size() == 1);
}

TEST_CASE("apply: the history records where the diagnostics of a stopped guest are saved") {
  FailingVm lab;
  lab.must(lab.stop(Cause::unhealthy));
  VmOperationResult end = lab.stopped();
  end.diagnostics = "web-17";
  lab.must(end, n1);
  CHECK(lab.events(EventKind::vm_diagnostics).at(0).notice ==
        notice::vm_diagnostics_saved("web", "n1", "web-17"));
}

TEST_CASE("apply: a VM that has no relocation left when it stops avoids no node") {
  FailingVm lab;
  lab.must(lab.stop(Cause::io_error));
  lab.declaration("web").policy.restart.emplace().relocations = 0;
  lab.must(lab.stopped(), n1);
  CHECK(lab.vm_state("web").failures.given_up);
  CHECK(lab.vm_state("web").failures.avoid_until.empty());
}

TEST_CASE("apply: a stop that is reported as done has failed if the domain still exists") {
  FailingVm lab;
  lab.must(lab.stop(Cause::io_error));
  VmOperationResult end = lab.stopped();
  end.state = DomainState::running;
  lab.must(end, n1);
  CHECK(lab.vm_state("web").stops_failed == 1);
  CHECK(active_on(lab.vm_state("web")) == lab.host("n1"));
}

TEST_CASE("apply: a start raises the start_after_timeout alarm only after that timeout") {
  LoggedCluster lab;
  lab.vm("db").vm("app", {.start_after = {"db"}}).vm_state("app").eligible_since = lab.now();
  const bool over = GENERATE(false, true);
  if (over) lab.wait(lab.state().config.cluster.timers.start_after_timeout);
  lab.must(StartVm{lab.vm_id("app"), {}, lab.host("n2")});
  CHECK(lab.events(EventKind::alarm).empty() == !over);
}

TEST_CASE("apply: a deleted VM is kept until the last node that may run it is dead") {
  LoggedCluster lab;
  lab.run("web", "n3").lose("n1").lose("n3");
  lab.delete_vm("web");
  lab.must(lab.forced(NodeCommandKind::confirm_dead, "n1"));
  CHECK(vm_by_name(lab.state(), "web") == lab.web);
  lab.must(lab.forced(NodeCommandKind::confirm_dead, "n3"));
  CHECK_FALSE(vm_by_name(lab.state(), "web"));
}

}  // namespace apply_vm_test

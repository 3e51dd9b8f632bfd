#include "clusterd/engine/vm/health/io_errors.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/vm.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace io_errors_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// web on n1 has `on_io_error: relocate` and was paused by an I/O error a minute ago. db runs on n2,
// and n3 is empty.
struct Lab {
  ClusterBuilder builder;
  ClusterTime now;

  Lab() {
    builder.node("n1").node("n2").backup("n3");
    builder.vm("web", {.on = "n1"}).vm("db", {.on = "n2"});
    builder.declaration("web").policy.on_io_error = OnIoError::relocate;
    pause("web", "n1");
    now = builder.state().time + Duration(60000);
    builder.state().time = now;
  }
  void pause(const std::string& vm, const std::string& node) {
    builder.vm_state(vm).holders.at(builder.host(node)).state = DomainState::paused_io_error;
  }
  IoErrorBlocker blocker() {
    return IoErrorBlockers(builder.state(), now).of(builder.vm_id("web"), builder.host("n1"));
  }
  std::optional<Notice> rejection(const std::string& vm = "web") {
    ClusterState state = builder.build();
    const VmId id = builder.vm_id(vm);
    Message message;
    message.epoch = state.position.epoch;
    message.incarnation = state.view.voters.at(NodeId(1)).incarnation;
    message.stamp = now;
    message.body = StopVm{id, state.vms.at(id).generation, builder.host("n1"), Cause::io_error};
    return apply(state, {NodeId(1), message, Digest(1)}).rejection;
  }
};

std::vector<VmId> stopped_for_disks(const VmPlan& plan) {
  std::vector<VmId> stopped;
  for (const Body& intent : plan.intents) {
    const auto* stop = std::get_if<StopVm>(&intent);
    if (stop != nullptr && stop->cause == Cause::io_error) stopped.push_back(stop->vm);
  }
  return stopped;
}

}  // namespace

TEST_CASE("io errors: a guest is relocated after io_error_timeout if only its node is affected") {
  Lab lab;
  CHECK_FALSE(lab.blocker().reason);
  CHECK_FALSE(lab.rejection());
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)) ==
        std::vector{lab.builder.vm_id("web")});
  lab.now = lab.now + Duration(-30001);
  CHECK(lab.blocker().next == lab.now + Duration(1));
  CHECK(lab.blocker().reason == notice::io_error_timeout_pending(Duration(30000)));
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).empty());
}

TEST_CASE("io errors: a guest is not stopped without the relocate policy or without an I/O error") {
  Lab lab;
  for (const OnIoError action : {OnIoError::wait, OnIoError::alert}) {
    lab.builder.declaration("web").policy.on_io_error = action;
    CHECK(lab.rejection() == notice::io_error_no_relocation);
    CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).empty());
  }
  lab.builder.declaration("web").policy.on_io_error = OnIoError::relocate;
  lab.builder.vm_state("web").holders.at(lab.builder.host("n1")).state = DomainState::paused;
  CHECK(lab.rejection() == notice::vm_has_no_io_error);
}

TEST_CASE("io errors: a guest is not relocated if other nodes have I/O errors too") {
  Lab lab;
  lab.pause("db", "n2");
  CHECK(lab.blocker().reason == notice::io_error_storage_failed(std::vector{"n2"}));
  CHECK(lab.rejection() == lab.blocker().reason);
  CHECK(
      IoErrorBlockers(lab.builder.state(), lab.now).failing(lab.builder.vm_id("web"), NodeId(1)) ==
      FlatSet<NodeId>{NodeId(2)});
  SECTION("unless the VMs require different storage") {
    lab.builder.declaration("web").policy.requires_ = std::set<std::string>{"san"};
    lab.builder.declaration("db").policy.requires_ = std::set<std::string>{"nfs"};
    CHECK_FALSE(lab.blocker().reason);
  }
  SECTION("unless most nodes can access the storage") {
    lab.builder.node("n4").node("n5");
    lab.builder.vm("mail", {.on = "n4"}).vm("wiki", {.on = "n5"});
    for (const char* name : {"mail", "wiki"}) {
      lab.builder.vm_state(name).holders.begin()->second.at = lab.now + Duration(-60000);
    }
    CHECK_FALSE(lab.blocker().reason);
  }
}

TEST_CASE("io errors: one guest is relocated first if no node is known to access the storage") {
  Lab lab;
  lab.builder.vm("app", {.on = "n1"});
  lab.builder.declaration("app").policy.on_io_error = OnIoError::relocate;
  lab.pause("app", "n1");
  lab.builder.vm_state("app").holders.begin()->second.at = lab.now + Duration(-60000);
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).size() == 2);
  // db has only just started, so it does not yet show that n2 can access the storage.
  lab.builder.vm_state("db").holders.begin()->second.at = lab.now;
  CHECK(lab.blocker().reason == notice::io_error_awaiting_other_guest);
  CHECK(lab.blocker().next == lab.now + Duration(15000));
  lab.builder.command("db", DesiredState::stopped).vm_state("db").holders.clear();
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).size() == 1);
  lab.builder.vm_state("app").operation.emplace().cause = Cause::io_error;
  CHECK(lab.blocker().reason == notice::io_error_awaiting_other_guest);
}

TEST_CASE("io errors: a guest is not stopped if no other node can run it") {
  Lab lab;
  lab.builder.declaration("web").policy.placement = PlacementRules{.allow = {"n1"}};
  const VmPlan plan = plan_vms(lab.builder.state(), lab.now);
  CHECK(stopped_for_disks(plan).empty());
  REQUIRE(plan.relocations.size() == 1);
  CHECK(std::holds_alternative<NoCandidate>(plan.relocations.front().result));
}

TEST_CASE("io errors: restart.relocations limits how often a guest is relocated") {
  Lab lab;
  FailureRecord& failures = lab.builder.vm_state("web").failures;
  failures.relocations = 1;
  failures.avoid_until[NodeId(2)] = lab.now + Duration(1000);
  CHECK(lab.blocker().reason == notice::io_error_relocations_exhausted);
  lab.now = lab.now + Duration(1000);
  CHECK_FALSE(lab.blocker().reason);
}

TEST_CASE("io errors: a paused or failed guest is no evidence about the storage") {
  Lab lab;
  VmState& db = lab.builder.vm_state("db");
  SECTION("paused") {
    db.holders.begin()->second.state = DomainState::paused;
  }
  SECTION("given up") {
    db.holders.clear();
    db.next_cause = Cause::relocation;
    CHECK(lab.blocker().reason == notice::io_error_awaiting_other_guest);
    db.failures.given_up = true;
  }
  CHECK(lab.blocker().alone);
}

TEST_CASE("io errors: a deleted VM is not relocated, but its I/O error counts as evidence") {
  Lab lab;
  lab.pause("db", "n2");
  lab.builder.vm_state("db").tombstone = true;
  CHECK(lab.blocker().reason == notice::io_error_storage_failed(std::vector{"n2"}));
  lab.builder.vm_state("web").tombstone = true;
  CHECK(on_io_error(lab.builder.state(), lab.builder.vm_state("web")) == OnIoError::alert);
  CHECK(lab.blocker().reason == notice::io_error_no_relocation);
}

TEST_CASE("io errors: a failed stop is retried only after its delay") {
  Lab lab;
  lab.builder.vm_state("web").next_stop = lab.now + Duration(1);
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).empty());
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now + Duration(1))).size() == 1);
}

TEST_CASE("io errors: the first relocation does not delay a guest whose storage is accessible") {
  Lab lab;
  lab.builder.vm("app", {.on = "n1", .needs = {"nfs"}});
  lab.builder.declaration("app").policy.on_io_error = OnIoError::relocate;
  lab.builder.declaration("web").policy.requires_ = std::set<std::string>{"san"};
  lab.builder.declaration("db").policy.requires_ = std::set<std::string>{"nfs"};
  lab.builder.node_declaration("n2").provides = {"san", "nfs"};
  lab.pause("app", "n1");
  CHECK(lab.blocker().alone);
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now + Duration(60000))).size() == 2);
}

TEST_CASE("io errors: a guest is not relocated to a node that has I/O errors too") {
  Lab lab;
  lab.builder.vm("mail", {.on = "n3"}).node("n4").vm("dns", {.on = "n4"});
  lab.now = lab.now + Duration(60000);  // their disks have worked for a while
  lab.builder.declaration("web").policy.placement->prefer.nodes = {{"n2"}};
  lab.pause("db", "n2");
  const VmPlan plan = plan_vms(lab.builder.state(), lab.now);
  REQUIRE(plan.relocations.size() == 1);
  CHECK(std::get<Chosen>(plan.relocations[0].result).node != lab.builder.node_id("n2"));
}

}  // namespace io_errors_test

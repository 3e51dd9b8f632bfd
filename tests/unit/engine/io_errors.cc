// Guests that an I/O error of their disk has paused: who may start on another host, and who waits.
#include "clusterd/engine/io_errors.h"

#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/planner.h"
#include "clusterd/engine/queries.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// web on n1 has lost its disk and may leave it; db runs on n2, n3 is empty, and a minute has
// passed.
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
  DiskBrake brake() {
    return DiskBrakes(builder.state(), now).of(builder.vm_id("web"), builder.host("n1"));
  }
  std::string refusal(const std::string& vm = "web") {
    ClusterState state = builder.build();
    const VmId id = builder.vm_id(vm);
    Message message;
    message.epoch = state.position.epoch;
    message.incarnation = state.view.members.at(NodeId(1)).incarnation;
    message.stamp = now;
    message.body = StopVm{id, state.vms.at(id).generation, builder.host("n1"), Cause::io_error};
    return apply(state, {NodeId(1), message, Digest(1)}).refusal;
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

TEST_CASE("io errors: a guest leaves a host that alone has lost its disk, once its time is over") {
  Lab lab;
  CHECK(lab.brake().reason.empty());
  CHECK(lab.refusal().empty());
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)) ==
        std::vector{lab.builder.vm_id("web")});
  lab.now = lab.now + Duration(-30001);
  CHECK(lab.brake().next == lab.now + Duration(1));
  CHECK(lab.brake().reason.starts_with("if its disk is not back 30 s after that"));
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).empty());
}

TEST_CASE("io errors: nobody is stopped for them who is not declared to leave, or has his disk") {
  Lab lab;
  for (const OnIoError action : {OnIoError::wait, OnIoError::alert}) {
    lab.builder.declaration("web").policy.on_io_error = action;
    CHECK(lab.refusal() == "it waits for its disk");
    CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).empty());
  }
  lab.builder.declaration("web").policy.on_io_error = OnIoError::relocate;
  lab.builder.vm_state("web").holders.at(lab.builder.host("n1")).state = DomainState::paused;
  CHECK(lab.refusal() == "it has its disk");
}

TEST_CASE("io errors: when other hosts have lost their disks, too, it is the storage") {
  Lab lab;
  lab.pause("db", "n2");
  CHECK(lab.brake().reason.starts_with("guests on n2 have lost their disks, too"));
  CHECK(lab.refusal() == lab.brake().reason);
  CHECK(DiskBrakes(lab.builder.state(), lab.now).failing(lab.builder.vm_id("web"), NodeId(1)) ==
        FlatSet<NodeId>{NodeId(2)});
  SECTION("but not if the two need different ones") {
    lab.builder.declaration("web").policy.requires_ = std::set<std::string>{"san"};
    lab.builder.declaration("db").policy.requires_ = std::set<std::string>{"nfs"};
    CHECK(lab.brake().reason.empty());
  }
  SECTION("nor if most hosts reach it") {
    lab.builder.node("n4").node("n5");
    lab.builder.vm("mail", {.on = "n4"}).vm("wiki", {.on = "n5"});
    for (const char* name : {"mail", "wiki"}) {
      lab.builder.vm_state(name).holders.begin()->second.at = lab.now + Duration(-60000);
    }
    CHECK(lab.brake().reason.empty());
  }
}

TEST_CASE("io errors: where nobody shows that the storage is reached, one guest goes first") {
  Lab lab;
  lab.builder.vm("app", {.on = "n1"});
  lab.builder.declaration("app").policy.on_io_error = OnIoError::relocate;
  lab.pause("app", "n1");
  lab.builder.vm_state("app").holders.begin()->second.at = lab.now + Duration(-60000);
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).size() == 2);
  // db comes up only now: it has yet to show anything.
  lab.builder.vm_state("db").holders.begin()->second.at = lab.now;
  CHECK(lab.brake().reason.starts_with("another guest shows first"));
  CHECK(lab.brake().next == lab.now + Duration(15000));
  lab.builder.order("db", DesiredState::stopped).vm_state("db").holders.clear();
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).size() == 1);
  lab.builder.vm_state("app").operation.emplace().cause = Cause::io_error;
  CHECK(lab.brake().reason.starts_with("another guest shows first"));
}

TEST_CASE("io errors: nobody is stopped without a place elsewhere") {
  Lab lab;
  lab.builder.declaration("web").policy.placement = PlacementRules{.allow = {"n1"}};
  const VmPlan plan = plan_vms(lab.builder.state(), lab.now);
  CHECK(stopped_for_disks(plan).empty());
  REQUIRE(plan.moves.size() == 1);
  CHECK(std::holds_alternative<NoCandidate>(plan.moves.front().result));
}

TEST_CASE("io errors: restart.relocations bounds how often a guest changes its host for them") {
  Lab lab;
  FailureRecord& failures = lab.builder.vm_state("web").failures;
  failures.relocations = 1;
  failures.avoid_until[NodeId(2)] = lab.now + Duration(1000);
  CHECK(lab.brake().reason.starts_with("it has changed its host as often as"));
  lab.now = lab.now + Duration(1000);
  CHECK(lab.brake().reason.empty());
}

TEST_CASE("io errors: a guest that is paused, or given up, shows nothing of the storage") {
  Lab lab;
  VmState& db = lab.builder.vm_state("db");
  SECTION("paused") { db.holders.begin()->second.state = DomainState::paused; }
  SECTION("given up") {
    db.holders.clear();
    db.next_cause = Cause::relocation;
    CHECK(lab.brake().reason.starts_with("another guest shows first"));
    db.failures.given_up = true;
  }
  CHECK(lab.brake().alone);
}

TEST_CASE("io errors: a deleted VM is not touched, and shows that the storage fails") {
  Lab lab;
  lab.pause("db", "n2");
  lab.builder.vm_state("db").tombstone = true;
  CHECK(lab.brake().reason.starts_with("guests on n2 have lost their disks, too"));
  lab.builder.vm_state("web").tombstone = true;
  CHECK(on_io_error(lab.builder.state(), lab.builder.vm_state("web")) == OnIoError::alert);
  CHECK(lab.brake().reason == "it waits for its disk");
}

TEST_CASE("io errors: a stop that has failed is repeated only after its pause") {
  Lab lab;
  lab.builder.vm_state("web").next_stop = lab.now + Duration(1);
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now)).empty());
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now + Duration(1))).size() == 1);
}

TEST_CASE("io errors: the guest that goes first holds up nobody whose storage is reached") {
  Lab lab;
  lab.builder.vm("app", {.on = "n1", .needs = {"nfs"}});
  lab.builder.declaration("app").policy.on_io_error = OnIoError::relocate;
  lab.builder.declaration("web").policy.requires_ = std::set<std::string>{"san"};
  lab.builder.declaration("db").policy.requires_ = std::set<std::string>{"nfs"};
  lab.builder.node_declaration("n2").provides = {"san", "nfs"};
  lab.pause("app", "n1");
  CHECK(lab.brake().alone);
  CHECK(stopped_for_disks(plan_vms(lab.builder.state(), lab.now + Duration(60000))).size() == 2);
}

TEST_CASE("io errors: a guest does not flee to a host where another one has lost its disk") {
  Lab lab;
  lab.builder.vm("mail", {.on = "n3"}).node("n4").vm("dns", {.on = "n4"});
  lab.now = lab.now + Duration(60000);  // their disks have worked for a while
  lab.builder.declaration("web").policy.placement->prefer.nodes = {"n2"};
  lab.pause("db", "n2");
  const VmPlan plan = plan_vms(lab.builder.state(), lab.now);
  REQUIRE(plan.moves.size() == 1);
  CHECK(std::get<Chosen>(plan.moves[0].result).node != lab.builder.node_id("n2"));
}

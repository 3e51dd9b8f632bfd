#include "clusterd/engine/admin/tasks/task_table.h"
#include "clusterd/engine/data/sites/assignment.h"
#include "clusterd/engine/data/sites/plan_members.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/tasks.h"
#include "tests/support/catch.h"
#include "tests/support/tasks.h"
#include "tests/support/two_sites.h"

namespace plan_operations_test {

using namespace clusterd;
using namespace clusterd::test;

bool has_succeeded(PlanSite& site, SiteOpKind kind) {
  const PlanState& plan = site.plan();
  return !plan.operation && plan.last && plan.last->kind == kind && !plan.last->failure;
}

TEST_CASE_METHOD(TwoSites, "switchover: the handover needs the stop and the final delta (P4)") {
  north.must(north.order(SiteOpKind::switchover));
  CHECK(desired(north.vm_state("web")) == DesiredState::stopped);
  CHECK(north.deliver(north.task(ReplicationTaskKind::final_delta)).rejection ==
        notice::plan_step_not_due);
  north.vm_state("web").holders.clear();
  north.advance();
  CHECK(north.plan().is_owner());
  hand_over(north);
  CHECK(north.disks() == DiskRole::handed_over);
  exchange();
  CHECK_FALSE(south.may_start_web());
  south.activate();
  CHECK(south.may_start_web());
  exchange();
  CHECK(north.plan().operation);
  south.run("web", "n1");
  exchange();
  CHECK(has_succeeded(north, SiteOpKind::switchover));
  const TaskId repeated = north.deliver(north.order(SiteOpKind::switchover)).task.value();
  CHECK(result_reply(north.state(), repeated.entry).value().notices.at(0) ==
        notice::plan_operation_done);
}

TEST_CASE_METHOD(TwoSites, "switchover: the old owner's disks remain usable for a failover") {
  north.vm_state("web").firmware.files[FirmwareKind::uefi] = {};
  north.must(north.order(SiteOpKind::switchover));
  hand_over(north);
  exchange();
  const PlanMember& member = north.plan().vms.at(north.web);
  REQUIRE(member.origin == ReplicaOrigin::handed_over);
  // From now on, only the journal knows what the disks contain.
  north.report_point();
  CHECK(member.origin == ReplicaOrigin::reprotected);
  CHECK(member.has_point);
  north.lose_contact();
  north.must(north.order(SiteOpKind::failover));
  north.activate();
  CHECK(north.vm_state("web").firmware.files.contains(FirmwareKind::uefi));
}

TEST_CASE_METHOD(TwoSites, "switchover: a cancellation lets the VMs run again") {
  north.must(north.order(SiteOpKind::switchover));
  const OpId operation = north.plan().operation->id;
  north.must(north.order(SiteOpKind::switchover));
  CHECK(north.plan().operation->id == operation);
  north.must(north.order(SiteOpKind::cancel));
  CHECK(north.may_start_web());
  CHECK(result_reply(north.state(), operation).value().code == ReplyCode::rejected);
}

TEST_CASE_METHOD(TwoSites, "switchover: a replica without a point is refused") {
  south.must(ReportPoints{"shop", {}, {{south.web, false}}}, n1);
  exchange();
  CHECK(north.deliver(north.order(SiteOpKind::switchover)).rejection ==
        notice::plan_peer_lacks_replica);
  south.lose_contact();
  CHECK(south.deliver(south.order(SiteOpKind::failover)).rejection == notice::plan_has_no_points);
}

TEST_CASE_METHOD(TwoSites, "switchover: the only recovery points of a VM are not discarded") {
  south.must(ReportPoints{"shop", {}, {{south.web, false}}}, n1);
  exchange();
  // A cancelled failover leaves the owner with such a member.
  PlanMember& member = north.state().sites.plans.at("shop").vms.at(north.web);
  member.disks = DiskRole::replica;
  member.has_point = true;
  CHECK(north.deliver(north.order(SiteOpKind::switchover)).rejection ==
        notice::plan_peer_lacks_replica);
}

TEST_CASE_METHOD(TwoSites, "failover: a failed recovery starts nothing and can be repeated") {
  south.lose_contact();
  south.must(south.order(SiteOpKind::failover));
  CHECK(south.deliver(south.order(SiteOpKind::cancel)).rejection ==
        notice::plan_activation_irreversible);
  ReportSiteTask failure = south.task(ReplicationTaskKind::activate);
  failure.error = "damaged";
  south.must(failure, n1);
  south.advance();
  CHECK_FALSE(south.may_start_web());
  if (GENERATE(false, true)) south.must(south.order(SiteOpKind::cancel));
  SiteCommandEntry earlier = south.order(SiteOpKind::failover);
  earlier.request.point = ClusterTime{};
  south.must(earlier);
  CHECK(south.plan().operation->point == ClusterTime{});
  south.activate();
  CHECK(south.may_start_web());
}

TEST_CASE_METHOD(TwoSites, "failover: the receiving node changes only after its death (D6)") {
  south.lose_contact();
  south.must(south.order(SiteOpKind::failover));
  south.leaves_ring(n1);
  CHECK(holds_vms(south.state(), south.host("n1")));
  CHECK(south.deliver(ChangeReceivingNode{"shop", true}).rejection == notice::plan_step_not_due);
  CHECK(south.deliver(south.task(ReplicationTaskKind::activate)).rejection ==
        notice::plan_step_not_due);
  south.must(south.forced(NodeCommandKind::confirm_dead, "n1"));
  south.must(ChangeReceivingNode{"shop", true});
}

TEST_CASE_METHOD(TwoSites, "failback: diverged disks are overwritten only on request (D8)") {
  fail_over();
  north.power_cycle();
  exchange();
  CHECK(south.deliver(south.order(SiteOpKind::switchover)).rejection == notice::plan_peer_diverged);
  SiteCommandEntry unconfirmed = north.order(SiteOpKind::failback);
  unconfirmed.request.overwrite = false;
  CHECK(north.deliver(unconfirmed).rejection == notice::plan_overwrite_unconfirmed);
  north.must(north.order(SiteOpKind::failback));
  exchange();
  CHECK_FALSE(south.plan().operation);
  north.report_point();
  exchange();
  REQUIRE(south.plan().operation);
  SECTION("it completes") {
    hand_over(south);
    exchange();
    north.activate();
    north.run("web", "n1");
    exchange();
    CHECK(has_succeeded(north, SiteOpKind::failback));
    CHECK(has_succeeded(south, SiteOpKind::switchover));
  }
  SECTION("either site can cancel it") {
    PlanSite& site = GENERATE(false, true) ? north : south;
    site.must(site.order(SiteOpKind::cancel));
    exchange();
    CHECK_FALSE(north.plan().operation);
    CHECK(south.may_start_web());
  }
}

TEST_CASE_METHOD(TwoSites, "resume: diverged disks start only with their own option") {
  fail_over();
  north.power_cycle();
  exchange();
  north.lose_contact();
  CHECK(north.deliver(north.order(SiteOpKind::failover)).rejection ==
        notice::plan_has_only_old_disks);
  SiteCommandEntry order = north.order(SiteOpKind::resume);
  CHECK(north.deliver(order).rejection == notice::plan_owned_elsewhere);
  order.request.use_old_disks = true;
  north.must(order);
  north.advance();
  CHECK(north.may_start_web());
}

TEST_CASE_METHOD(TwoSites, "failover: the firmware state of the recovery point replaces the old") {
  FirmwareState& firmware = south.vm_state("web").firmware;
  firmware.files[FirmwareKind::tpm2] = {};
  south.lose_contact();
  south.must(south.order(SiteOpKind::failover));
  south.claim_receiving_node();
  ReportSiteTask activated = south.task(ReplicationTaskKind::activate);
  activated.firmware[FirmwareKind::uefi] = {};
  south.must(activated, n1);
  CHECK(firmware.files == activated.firmware);
  CHECK(firmware.node == n1);
}

TEST_CASE_METHOD(TwoSites, "switchover: a VM whose stopped disks cannot be read prevents it") {
  north.state().config.resources["volume"];
  north.declaration("web").policy.resources.emplace().push_back("volume");
  CHECK(north.deliver(north.order(SiteOpKind::switchover)).rejection ==
        notice::plan_vm_uses_resources);
}

TEST_CASE_METHOD(TwoSites, "failover: a plan with a storage adapter has no earlier points") {
  SiteCommand request = south.request(SiteOpKind::failover);
  request.point = south.now();
  CHECK_FALSE(site_command_blocker(south.state(), request) == notice::plan_has_no_history);
  south.state().config.recovery_plans.at("shop").storage_adapter = "rbd-mirror";
  CHECK(site_command_blocker(south.state(), request) == notice::plan_has_no_history);
}

TEST_CASE_METHOD(TwoSites, "plans: a plan keeps its site, and a VM leaves one plan at a time") {
  Configuration next = north.state().config;
  const auto first_error = [&] { return check_plan_changes(north.state(), next).at(0).notice; };
  SECTION("another site") {
    next.recovery_plans.at("shop").site = "west";
    CHECK(first_error() == notice::plan_site_fixed);
  }
  SECTION("another plan") {
    next.recovery_plans["mail"] = next.recovery_plans.at("shop");
    next.recovery_plans.at("shop").vms.clear();
    CHECK(first_error() == notice::plan_vm_still_member);
  }
}

TEST_CASE_METHOD(TwoSites, "replication: the sending nodes share the bandwidth of the link") {
  north.vm("db", {.on = "n2"});
  south.vm("db");
  for (PlanSite* site : {&north, &south}) {
    site->state().config.recovery_plans.at("shop").vms.insert("db");
    update_plans(site->state());
  }
  exchange();
  north.state().config.sites.at("south").bandwidth = 8;
  CHECK(assignment_of(north.state(), north.host("n1")).bandwidth.at("south") == 4096);
  CHECK(assignment_of(north.state(), north.host("n3")).bandwidth.empty());
}

TEST_CASE_METHOD(TwoSites, "replication: a first copy reads only a repository that is allowed") {
  Configuration& config = south.state().config;
  config.recovery_plans.at("shop").seed_from = "vault";
  const bool allowed = GENERATE(false, true);
  const bool declared = GENERATE(false, true);
  if (allowed) config.sites.at("north").allow_repositories = {"vault"};
  if (declared) config.repositories["vault"].location = "/srv/vault";
  const ConfigureReplication request =
      replication_request(south.state(), assignment_of(south.state(), south.host("n1")));
  CHECK(request.kept.at("shop").seed.has_value() == (allowed && declared));
}

TEST_CASE_METHOD(TwoSites, "switchover: if it stays blocked, its VMs start again at home") {
  north.must(north.order(SiteOpKind::switchover));
  const TaskId id = newest_task(north.state()).id;
  north.wait(std::chrono::hours(1));
  CHECK(north.deliver(ExpireTask{id}).rejection == notice::task_entry_stale);
  north.lose_contact();
  CHECK(newest_task(north.state()).status->activity == TaskActivity::blocked);
  north.wait(std::chrono::minutes(30));
  CHECK_FALSE(north.may_start_web());
  north.must(ExpireTask{id});
  CHECK(north.may_start_web());
  const TaskResult result = newest_task(north.state()).result.value();
  CHECK(result.outcome == TaskOutcome::failed);
  CHECK(result.notices.at(0).contains(notice::plan_peer_unreachable));
}

TEST_CASE_METHOD(TwoSites, "failover: an activation in progress is not cancelled at its deadline") {
  south.lose_contact();
  south.must(south.order(SiteOpKind::failover));
  const TaskId id = newest_task(south.state()).id;
  CHECK(south.deliver(CancelTaskEntry{id}).rejection == notice::plan_activation_irreversible);
  south.wait(kLongTaskLimit);
  south.must(ExpireTask{id});
  CHECK(newest_task(south.state()).overdue);
  south.activate();
  CHECK_FALSE(newest_task(south.state()).overdue);
  CHECK(south.may_start_web());
}

}  // namespace plan_operations_test

#include "clusterd/engine/admin/commands/apply_config.h"
#include "clusterd/engine/admin/commands/removals.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/engine/data/sites/plan_members.h"
#include "clusterd/engine/data/sites/plan_records.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/removals.h"
#include "clusterd/notices/site_operations.h"
#include "tests/support/catch.h"
#include "tests/support/two_sites.h"

namespace plan_ownership_test {

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE_METHOD(TwoSites, "plan ownership: only the owner can start a VM") {
  CHECK(north.may_start_web());
  CHECK_FALSE(south.may_start_web());
  CHECK(south.deliver(VmCommandEntry{south.web, VmCommandKind::start}).rejection ==
        notice::plan_owned_elsewhere("shop", "north"));
  south.must(VmCommandEntry{south.web, VmCommandKind::unmanage});
  CHECK(desired(south.vm_state("web")) == DesiredState::stopped);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a cold start needs a new answer (P1, P2)") {
  const SiteView late = south.message();
  north.cold_start();
  CHECK(should_run(north.vm_state("web")));
  CHECK_FALSE(north.may_start_web());
  north.receive(late);
  CHECK(plan_blocker(north.state(), north.web) == notice::plan_awaits_site("shop", "south"));
  exchange();
  CHECK(north.may_start_web());
}

TEST_CASE_METHOD(TwoSites,
                 "plan ownership: a site that may still run a VM does not clear the other") {
  south.run("web", "n1");
  north.power_cycle();
  exchange();
  CHECK_FALSE(north.plan().cleared);
  south.vm_state("web").holders.clear();
  south.must(Tick{});
  exchange();
  CHECK(north.plan().cleared);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a superseded owner destroys its copies (P3)") {
  fail_over();
  exchange();
  CHECK(north.disks() == DiskRole::diverged);
  CHECK(desired(north.vm_state("web")) == DesiredState::stopped);
  CHECK(effective_shutdown_timeout(north.state(), north.vm_state("web"), Cause::desired) ==
        Duration(0));
  CHECK(north.deliver(ChangeReceivingNode{"shop", true}).rejection == notice::plan_step_not_due);
}

TEST_CASE_METHOD(TwoSites,
                 "plan ownership: of two confirmations, that of a cleared site prevails") {
  north.power_cycle();
  north.lose_contact();
  north.must(north.order(SiteOpKind::resume));
  south.power_cycle();
  south.wait(std::chrono::hours(1));
  fail_over();
  REQUIRE(south.plan().generation < north.plan().generation);
  north.power_cycle();
  if (GENERATE(false, true)) {
    south.cold_start();
    const auto generations = std::pair(north.plan().generation, south.plan().generation);
    exchange();
    CHECK(std::pair(north.plan().generation, south.plan().generation) == generations);
    REQUIRE(plan_blocker(north.state(), north.web) == notice::plan_disputed);
    REQUIRE(plan_blocker(south.state(), south.web) == notice::plan_disputed);
    const SiteCommandEntry choice{
        {.plan = "shop", .kind = SiteOpKind::resume, .use_old_disks = true}};
    // If operators choose both sites at once, the plan stays disputed.
    north.must(choice);
    south.must(choice);
    exchange();
    CHECK_FALSE(north.may_start_web());
    south.must(choice);
    CHECK_FALSE(south.may_start_web());
  }
  exchange();
  CHECK(south.may_start_web());
  CHECK(north.disks() == DiskRole::diverged);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a rebuilt home site waits for the other one (P1)") {
  const bool failed_over = GENERATE(false, true);
  if (failed_over) fail_over();
  const SiteCredentials credentials = north.state().sites.credentials.at("south");
  north.state().sites = {};
  north.vm_state("web").holders.clear();
  north.vm_state("web").last_host.reset();
  ClusterState planless = north.state();
  planless.config.recovery_plans.clear();
  // Admission control counts the VMs of the new plan.
  CHECK_FALSE(plan_blocker(with_configuration(planless, north.state().config, {}), north.web));
  update_plans(north.state());
  CHECK(plan_blocker(north.state(), north.web) == notice::plan_awaits_pairing);
  CHECK_FALSE(north.may_start_web());
  north.state().sites.credentials["south"] = credentials;
  exchange();
  CHECK(north.may_start_web() != failed_over);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a missed disk of an earlier run blocks no failover") {
  south.vm_state("web").definition.missed["disk/vda"] = {n1, "/srv/overlay"};
  fail_over();
  CHECK(south.may_start_web());
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a lost plan keeps the only recovery point (V5)") {
  fail_over();
  PlanMember& own = north.state().sites.plans.at("shop").vms.begin()->second;
  own.disks = DiskRole::activating;
  own.has_point = true;
  const bool is_only = GENERATE(false, true);
  if (is_only) south.state().sites.plans.at("shop").vms.begin()->second = {{DiskRole::replica}};
  exchange();
  CHECK(north.disks() == DiskRole::replica);
  CHECK(north.state().sites.plans.at("shop").vms.begin()->second.has_point == is_only);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: disks are partial until a reprotect has a point") {
  north.declaration("web").domain.devices = {{"disk/vda", {"/san/web"}}};
  fail_over();
  north.power_cycle();
  exchange();
  north.must(north.order(SiteOpKind::reprotect));
  const bool complete = GENERATE(false, true);
  if (complete) {
    north.state().partial_disks = {"/san/web"};  // of a restore that failed before a deletion
    north.report_point();
  }
  north.state().sites.credentials.clear();
  north.state().config.recovery_plans.clear();
  update_plans(north.state());
  CHECK(north.state().partial_disks.empty() == complete);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a forgotten handover does not clear both sites") {
  const ClusterState older = north.state();
  north.must(north.order(SiteOpKind::switchover));
  hand_over(north);
  const SiteView late = north.message();
  north.state() = older;
  north.power_cycle();
  exchange();
  REQUIRE(north.plan().cleared);
  south.receive(late);
  CHECK_FALSE(south.plan().cleared);
  exchange();
  CHECK(north.plan().cleared != south.plan().cleared);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a contact voids a confirmation (P5)") {
  CHECK(south.deliver(south.order(SiteOpKind::failover)).rejection ==
        notice::site_confirmation_void);
  south.must(ReportSiteSilent{"north", south.now(), ""}, n1);
  const SiteCommandEntry order = south.order(SiteOpKind::failover);
  CHECK(order_delay(south.state(), order).until == south.now() + kSiteSilence);
  CHECK(south.deliver(order).rejection == notice::site_confirmation_void);
  const bool contacted = GENERATE(false, true);
  if (contacted) south.must(ReportSiteContact{"north", std::nullopt}, n1);
  south.lose_contact();
  CHECK(south.deliver(order).rejection.has_value() == contacted);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a deleted plan lasts until the other site drops it") {
  north.state().config.recovery_plans.clear();
  update_plans(north.state());
  north.power_cycle();
  CHECK_FALSE(north.may_start_web());
  south.must(ChangeReceivingNode{"shop", false}, n1);
  exchange();
  CHECK(south.state().config.recovery_plans.empty());
  CHECK(south.state().vms.empty());
  CHECK(north.state().sites.plans.empty());
  CHECK(north.may_start_web());
}

TEST_CASE_METHOD(TwoSites,
                 "plan ownership: a deleted plan keeps diverged disks until a reprotect") {
  north.state().config.recovery_plans.clear();
  update_plans(north.state());
  fail_over();
  south.power_cycle();
  north.power_cycle();
  north.lose_contact();
  north.must(north.order(SiteOpKind::resume));
  north.run("web", "n1");
  exchange();
  REQUIRE(south.state().config.vms.contains("web"));
  CHECK(south.disks() == DiskRole::diverged);
  south.must(south.order(SiteOpKind::reprotect));
  CHECK(south.state().config.recovery_plans.empty());
}

TEST_CASE_METHOD(TwoSites, "plan ownership: stale disks stay stopped when a plan is dissolved") {
  fail_over();
  north.power_cycle();
  exchange();
  Configuration next = north.state().config;
  next.recovery_plans.clear();
  REQUIRE(check_plan_changes(north.state(), next).size() == 1);
  north.state().sites.credentials.clear();
  CHECK(check_plan_changes(north.state(), next).empty());
  north.state().config = next;
  update_plans(north.state());
  CHECK(north.state().sites.plans.empty());
  CHECK(north.vm_state("web").commanded == DesiredState::stopped);
  CHECK(north.deliver(VmCommandEntry{north.web, VmCommandKind::start}).rejection ==
        notice::vm_held);
}

namespace {

// Unpairs the site, and deletes its plan.
void dissolve(LoggedCluster& site) {
  site.state().sites.credentials.clear();
  site.state().config.recovery_plans.clear();
  update_plans(site.state());
}

}  // namespace

TEST_CASE_METHOD(TwoSites,
                 "plan ownership: a replica that leaves its plan has no usable snapshot") {
  const auto changes_lineage = [](LoggedCluster& site) {
    site.state().feature_level = kFeatureLevel;
    const std::uint64_t before = site.vm_state("web").disks.lineage;
    dissolve(site);
    return site.vm_state("web").disks.lineage != before;
  };
  CHECK(changes_lineage(south));
  CHECK_FALSE(changes_lineage(north));
}

TEST_CASE_METHOD(TwoSites, "plan ownership: the replica at home keeps an undeclared mirror") {
  const auto keeps_mirror = [](LoggedCluster& site) {
    ClusterState& state = site.state();
    state.feature_level = kFeatureLevel;
    state.config.mirrors["old"].minor = 7;
    site.vm_state("web").holders.clear();
    state.sites.plans.at("shop").vms.at(site.web).live_disks = {"/dev/drbd7"};
    ChangeConfiguration deletion;
    deletion.deletions = {{ConfigSection::mirrors, "old"}};
    const bool is_rejected = std::ranges::any_of(
        validate_change(state, deletion).findings,
        [](const Finding& one) { return one.notice == notice::config_mirror_in_use; });
    CHECK(is_rejected == !mirrors_of(state, site.vm_state("web")).empty());
    return is_rejected;
  };
  CHECK(keeps_mirror(north));
  CHECK_FALSE(keeps_mirror(south));
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a holder from before a cold start prevents no hold") {
  north.leaves_ring(n1);
  north.cold_start();
  REQUIRE_FALSE(north.vm_state("web").holders.empty());
  dissolve(north);
  CHECK(north.vm_state("web").hold);
}

TEST_CASE_METHOD(TwoSites,
                 "plan ownership: the owner's VMs are not held when a plan is dissolved") {
  dissolve(north);
  dissolve(south);
  CHECK_FALSE(north.vm_state("web").hold);
  CHECK(south.vm_state("web").hold);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a cold start holds the VMs of a dissolved plan") {
  const auto credentials = north.state().sites.credentials;
  dissolve(north);
  SECTION("the other site may have failed over") {
    north.power_cycle();
    CHECK(north.deliver(VmCommandEntry{north.web, VmCommandKind::start}).rejection ==
          notice::vm_held);
    north.must(VmCommandEntry{north.web, VmCommandKind::release});
    CHECK(should_run(north.vm_state("web")));
  }
  SECTION("the guest has kept running") {
    north.cold_start();
    CHECK_FALSE(north.vm_state("web").hold);
  }
  SECTION("the other site has answered that it has no such plan") {
    south.state().sites.plans.clear();
    south.state().config.recovery_plans.clear();
    north.state().sites.credentials = credentials;
    exchange();
    north.power_cycle();
    CHECK_FALSE(north.vm_state("web").hold);
  }
  SECTION("a plan of the same name protects the VM at a third site") {
    north.state().config.sites["east"].addresses = {"east"};
    north.state().config.recovery_plans["shop"] = {.site = "east", .vms = {"web"}};
    update_plans(north.state());
    const bool is_forgotten = GENERATE(false, true);  // so that the other site keeps its plan
    if (is_forgotten) north.state().sites.dissolved.clear();
    north.state().sites.credentials = credentials;
    exchange();
    north.power_cycle();
    CHECK(south.state().config.recovery_plans.contains("shop") == is_forgotten);
    CHECK(north.vm_state("web").hold.has_value() == is_forgotten);
  }
  SECTION("the deletion of the site needs a confirmation of its own") {
    ChangeConfiguration change;
    change.deletions = {{ConfigSection::sites, "south"}};
    change.confirmed_removals = std::set<std::string>{"sites.south"};
    Configuration next = north.state().config;
    next.sites.clear();
    const std::vector<Finding> errors = check_removals(north.state(), next, change);
    REQUIRE(errors.size() == 1);
    CHECK(errors.front().notice.contains(notice::removal_site_plans));
    change.confirmed_removals->insert("sites.south.recovery_plans");
    CHECK(check_removals(north.state(), next, change).empty());
  }
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a deleted VM is held again when it is declared") {
  dissolve(south);
  ChangeConfiguration again;
  again.upsert.vms["web"] = south.state().config.vms.at("web");
  again.upsert.vms["web"].domain.xml = digest_of("<domain/>");
  again.upsert.domain_xml[digest_of("<domain/>")] = "<domain/>";
  south.delete_vm("web");
  REQUIRE_FALSE(south.state().vms.contains(south.web));
  again.base = south.state().config.version;
  south.must(again);
  CHECK(south.vm_state("web").hold);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a plan that its owner has dissolved clears no site") {
  fail_over();
  north.power_cycle();
  const auto credentials = south.state().sites.credentials;
  dissolve(south);
  south.state().sites.credentials = credentials;
  exchange();
  CHECK_FALSE(north.may_start_web());
  CHECK(north.disks() == DiskRole::diverged);
}

TEST_CASE_METHOD(TwoSites, "plan ownership: declaring a dissolved plan again clears no site") {
  fail_over();
  north.power_cycle();
  exchange();
  // The home site takes the plan back while the recovery site is off.
  north.state().sites.plans.at("shop").generation = PlanGeneration(2);
  south.power_cycle();
  const auto credentials = north.state().sites.credentials;
  RecoveryPlan declared = north.state().config.recovery_plans.at("shop");
  dissolve(north);
  north.state().config.sites["east"].addresses = {"east"};
  declared.site = GENERATE("south", "east");
  north.state().config.recovery_plans["shop"] = declared;
  update_plans(north.state());
  if (GENERATE(false, true)) dissolve(north);
  north.state().sites.credentials = credentials;
  exchange();
  CHECK_FALSE(south.may_start_web());
}

TEST_CASE_METHOD(TwoSites, "plan ownership: a dissolved plan keeps its confirmations (D9)") {
  north.state().feature_level = kFeatureLevel;
  fail_over();
  north.power_cycle();
  exchange();
  // The home site takes the plan back by a confirmation, and writes, while the other one is off.
  south.power_cycle();
  north.lose_contact();
  PlanState& plan = north.plan();
  note_confirmation(north.state(), plan, peer_view(north.state(), "shop"));
  plan.generation = next_own_generation(plan, south.plan().generation);
  const auto credentials = north.state().sites.credentials;
  const RecoveryPlan declared = north.state().config.recovery_plans.at("shop");
  dissolve(north);
  north.state().config.recovery_plans["shop"] = declared;
  north.vm_state("web").last_host.reset();  // as after a deletion, so that north is not cleared
  update_plans(north.state());
  REQUIRE_FALSE(north.plan().cleared);
  north.state().sites.credentials = credentials;
  exchange();
  CHECK_FALSE(south.may_start_web());
  CHECK(north.plan().is_owner());
}

}  // namespace plan_ownership_test

// Tests the offers between two sites, the check of a plan, and the after_start commands.

#include "clusterd/codec/site_message.h"
#include "clusterd/engine/data/offers/offer_receiver.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/offers/plan_problems.h"
#include "clusterd/engine/data/offers/point_guard.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/whatif/site_forecast.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/point_guard.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/standby_rules.h"
#include "clusterd/runtime/sanitize.h"
#include "tests/support/catch.h"
#include "tests/support/component_bench.h"
#include "tests/support/large_texts.h"

namespace plan_offers_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

const VmId kDb{numbered_uuid(9, 1)};
const VmId kApp{numbered_uuid(9, 2)};

// The bench is the recovery site. `home` declares the plan shop with the VMs db and app.
struct TwoSites : ComponentBench {
  LoggedCluster home;
  std::map<VmId, VmReplication> observed;

  TwoSites() {
    ChangeConfiguration there = home.change();
    there.upsert.sites["south"].addresses = {"south"};
    there.upsert.vms["db"].domain = {.uuid = kDb, .size = {gib(40), 1}};
    there.upsert.vms["app"].domain = {.uuid = kApp, .size = {gib(4), 1}};
    there.upsert.vms["app"].policy.start_after.emplace().insert("db");
    there.upsert.recovery_plans["shop"] = {.site = "south", .vms = {"app", "db"}};
    there.upsert.recovery_plans["shop"].after_start["db"] = {"/readdress", "--now"};
    home.must(there);
    declare_peer("/journal");
  }

  void declare_peer(const std::string& journal) {
    ChangeConfiguration here = cluster.change();
    here.upsert.sites["north"] = {.addresses = {"north"}, .journal_dir = journal};
    cluster.must(here);
  }
  // Returns the home site's offer, as the adapter would pass it on.
  ApplyOffer offer() {
    const PlanOffer sent = offer_exchange(home.state(), "south").offer.value();
    StandbyPlan standby{sent.name, sent.digest, sent.replaces, sent.declarations};
    standby.declarations.recovery_plans.at("shop").site = "north";
    standby.declarations.recovery_plans.at("shop").received = true;
    standby.declarations.domain_xml.clear();  // LoggedCluster has the text already
    return {"north", standby};
  }
  void reply() {
    home.must(ReportOfferStatus{"shop", offer_exchange(state(), "north").statuses["shop"]});
  }
  void receive() {
    cluster.must(offer());
    reply();
    for (auto& [id, vm] : cluster.state().vms.edit_all()) vm.awaiting.clear();
    for (auto& [id, member] : cluster.state().sites.plans.at("shop").vms) member.has_point = true;
    renew_checks();
  }
  void renew_checks() {
    for (const VmId& id : {kDb, kApp}) observed[id].checked = cluster_now();
  }
  Notice refusal(const ApplyOffer& entry) {
    const Configuration before = state().config;
    cluster.must(entry);
    CHECK(state().config == before);
    const OfferStatus status = offer_exchange(state(), "north").statuses.at("shop");
    REQUIRE_FALSE(status.accepted);
    return status.problems.at(0);
  }
  void take_over() {
    receive();
    assume_ownership(cluster.state(), "shop");
    arrive_at_site(cluster.state(), "shop", kOp);
  }
};

}  // namespace

TEST_CASE_METHOD(TwoSites, "offers: an accepted offer declares VMs that do not start") {
  CHECK(plan_problems(home.state(), "shop") == std::vector{notice::plan_not_received("south")});
  receive();
  CHECK(state().config.vms.at("db").domain.uuid == kDb);
  CHECK_FALSE(should_run(state().vms.at(kDb)));
  CHECK(plan_vms(state(), cluster_now()).placements.empty());
  CHECK_FALSE(offer_exchange(home.state(), "south").offer);
  CHECK(plan_problems(home.state(), "shop") == std::vector{notice::plan_not_checked()});
}

TEST_CASE_METHOD(TwoSites, "offers: a change at home is offered, and a late offer is ignored") {
  const ApplyOffer first = offer();
  receive();
  ChangeConfiguration change = home.change();
  change.upsert.recovery_plans["shop"] = {.site = "south", .vms = {"db"}};
  home.must(change);
  receive();
  CHECK_FALSE(state().config.vms.contains("app"));
  CHECK(cluster.deliver(first).rejection == notice::offer_outdated);
}

TEST_CASE_METHOD(TwoSites, "offers: a VM whose data the home site may lack is not removed") {
  receive();
  cluster.state().sites.credentials["north"] = {.own = {"ca", "cert", Ciphertext("key")}};
  const auto report_home_disks = [&](DiskRole disks) {
    SiteView view;
    view.life = Digest(state().position.index.value);
    view.plans["shop"].home = true;
    view.plans["shop"].vms[kApp] = {disks, false};
    cluster.must(ReportSiteContact{"north", view});
  };
  const auto member = [&]() -> PlanMember& {
    return cluster.state().sites.plans.at("shop").vms.at(kApp);
  };
  const bool diverged = GENERATE(false, true);
  member() = diverged ? PlanMember{{DiskRole::diverged, false}}
                      : PlanMember{{DiskRole::handed_over, true}, ReplicaOrigin::handed_over};
  ChangeConfiguration change = home.change();
  change.upsert.recovery_plans["shop"] = {.site = "south", .vms = {"db"}};
  home.must(change);
  CHECK(refusal(offer()) == notice::offer_vm_has_own_data("app"));
  report_home_disks(diverged ? DiskRole::live : DiskRole::replica);
  reply();
  CHECK_FALSE(offer_exchange(home.state(), "south").offer);
  CHECK(plan_problems(home.state(), "shop").at(0).contains(notice::offer_vm_has_own_data));

  if (diverged) member() = {{DiskRole::replica, true}, ReplicaOrigin::reprotected};
  report_home_disks(DiskRole::live);
  reply();
  receive();
  CHECK_FALSE(state().config.vms.contains("app"));
}

TEST_CASE_METHOD(TwoSites, "offers: a change that spoils guarded points needs consent") {
  ApplyOffer first = offer();
  first.offer.declarations.vms["db"].domain.devices["disk/vdb"].writes = "/replicas/db";
  cluster.must(first);
  for (auto& [id, member] : cluster.state().sites.plans.at("shop").vms) member.has_point = true;
  const auto declare = [&](std::set<std::string> allowed) {
    ChangeConfiguration here = cluster.change();
    Site& site = here.upsert.sites["north"] = state().config.sites.at("north");
    site.min_point_age = std::chrono::hours(1);
    site.allow_point_loss = std::move(allowed);
    cluster.must(here);
    reply();
  };
  declare({"mail"});
  CHECK(refusal(offer()).contains(notice::guarded_device));
  declare({"shop"});
  cluster.must(offer());
  CHECK(state().config.vms.at("db").domain.devices.empty());
}

TEST_CASE_METHOD(TwoSites, "offers: a forged claim during a failover keeps guarded points") {
  receive();
  cluster.state().config.sites.at("north").min_point_age = std::chrono::hours(1);
  cluster.state().sites.credentials["north"] = {.own = {"ca", "cert", Ciphertext("key")}};
  PlanState& plan = cluster.state().sites.plans.at("shop");
  plan.generation = PlanGeneration(1);
  plan.vms.at(kDb).disks = DiskRole::activating;
  SiteView view;
  view.answers = state().sites.peers.at("north").question;
  view.plans["shop"] = {.home = true, .generation = PlanGeneration(2), .cleared = true};
  view.plans["shop"].vms[kDb] = {DiskRole::live, false};
  cluster.must(ReportSiteContact{"north", view});
  const PlanMember& member = state().sites.plans.at("shop").vms.at(kDb);
  CHECK(member.disks == DiskRole::replica);
  CHECK(member.has_point);
  CHECK(member.term == PlanGeneration(0));
}

TEST_CASE_METHOD(TwoSites, "offers: a forged handover activates no guarded point of an owner") {
  receive();
  Site& north = cluster.state().config.sites.at("north");
  north.min_point_age = std::chrono::hours(1);
  const bool consents = GENERATE(false, true);
  if (consents) north.allow_point_loss = {"shop"};
  cluster.state().sites.credentials["north"] = {.own = {"ca", "cert", Ciphertext("key")}};
  // A cold start has followed a failover, which was cancelled or is still open.
  const DiskRole disks = GENERATE(DiskRole::replica, DiskRole::activating);
  PlanState& plan = cluster.state().sites.plans.at("shop");
  plan.generation = PlanGeneration(1);
  plan.vms.at(kDb) = PlanMember{{disks, true}};
  SiteView view;
  view.answers = state().sites.peers.at("north").question;
  view.plans["shop"] = {.home = true, .generation = PlanGeneration(3), .vacated = true};
  cluster.must(ReportSiteContact{"north", view});
  const PlanState& after = state().sites.plans.at("shop");
  CHECK(after.operation.has_value() == consents);
  CHECK(after.vms.at(kDb).disks == (consents ? DiskRole::activating : disks));
  CHECK(refused_request(state(), "shop").has_value() != consents);
}

TEST_CASE_METHOD(TwoSites, "offers: a VM that an operator has stopped is offered as stopped") {
  receive();
  home.command("db", DesiredState::stopped);
  CHECK(offer().offer.declarations.vms.at("db").policy.state == DesiredState::stopped);
}

TEST_CASE_METHOD(TwoSites, "offers: a peer cannot take what belongs to the recovery site") {
  ApplyOffer entry = offer();
  Declarations& offered = entry.offer.declarations;
  SECTION("the name of a VM") {
    offered.recovery_plans.at("shop").vms.insert("web");
    offered.vms["web"].domain.uuid = {numbered_uuid(9, 3)};
    CHECK(refusal(entry) == notice::offer_vm_taken("web"));
  }
  SECTION("the UUID of a VM") {
    offered.vms["db"].domain.uuid = web;
    CHECK(refusal(entry) == notice::offer_vm_taken("db"));
  }
  SECTION("the digest of a VM's XML") {
    offered.domain_xml[digest_of("<forged/>")] = "<forged/>";
    cluster.state().config.domain_xml[digest_of("<forged/>")] = "<domain/>";
    CHECK(refusal(entry) == notice::offer_malformed);
  }
  SECTION("the UUID of an undeclared domain") {
    cluster.node_state("n2").facts.undeclared[kDb].name = "other";
    CHECK(refusal(entry) == notice::offer_vm_taken("db"));
  }
  SECTION("a disk") {
    cluster.declaration("web").domain.devices["disk/vda"].writes = "/replicas/web";
    offered.vms["db"].domain.devices["disk/vda"].writes = "/replicas/web";
    CHECK(refusal(entry).contains(NoticeCode{"config_duplicate_disk"}));
  }
  SECTION("a disk as its console log") {
    cluster.declaration("web").domain.devices["disk/vda"].writes = "/replicas/web";
    offered.recovery_plans.at("shop").files = {"/replicas/web"};
    CHECK(refusal(entry).contains(notice::config_disk_is_plan_file));
  }
  SECTION("a storage adapter") {
    offered.recovery_plans.at("shop").storage_adapter = "rbd-mirror";
    CHECK(refusal(entry).contains(notice::config_not_allowed_for_site));
  }
  SECTION("the settings of the cluster") {
    offered.cluster.emplace();
    CHECK(refusal(entry) == notice::offer_malformed);
  }
}

TEST_CASE_METHOD(TwoSites, "offers: a refused offer is repeated only after a change") {
  ApplyOffer entry = offer();
  entry.offer.problems = {notice::offer_bridge_not_allowed("db", "br0")};
  refusal(entry);
  reply();
  CHECK(plan_problems(home.state(), "shop").at(0).contains(notice::offer_bridge_not_allowed));
  CHECK_FALSE(offer_exchange(home.state(), "south").offer);
  declare_peer("/other");
  reply();
  CHECK(offer_exchange(home.state(), "south").offer);
}

TEST_CASE_METHOD(TwoSites, "offers: only the owner of a plan changes its VMs") {
  receive();
  const auto enlarge = [&] {
    ChangeConfiguration change = cluster.change();
    change.upsert.vms["app"] = cluster.declaration("app");
    change.upsert.vms["app"].policy.priority = 7;
    return cluster.deliver(change).rejection;
  };
  CHECK(enlarge().value().contains(notice::config_vm_is_standby));
  home.command("db", DesiredState::stopped);
  assume_ownership(cluster.state(), "shop");
  CHECK(cluster.deliver(offer()).rejection == notice::offer_outdated);
  CHECK(enlarge() == std::nullopt);
}

TEST_CASE_METHOD(TwoSites, "offers: a repeated message is not logged") {
  OfferReceiver receiver;
  const OffersReceived event{"north", {}, offer().offer};
  receiver.on(*this, event);
  receiver.reconcile(*this);
  cluster.must(only<ApplyOffer>());
  next_step(Duration(5000));
  receiver.on(*this, event);
  receiver.reconcile(*this);
  CHECK(none<ApplyOffer>());
}

TEST_CASE_METHOD(TwoSites, "offers: a large offer delays the next one") {
  OfferReceiver receiver;
  OffersReceived event{"north", {}, offer().offer};
  event.offer->declarations.domain_xml[Digest(1)] = uncompressed(limits::kDomainXml);
  receiver.on(*this, event);
  receiver.reconcile(*this);
  proposal_delivered(only<ApplyOffer>());
  next_step(Duration(900));
  receiver.on(*this, event);
  receiver.reconcile(*this);
  CHECK(none<ApplyOffer>());
  next_step(Duration(900));
  receiver.reconcile(*this);
  CHECK(only<ApplyOffer>().site == "north");
}

TEST_CASE("offers: a message with more statuses than a site can have is invalid") {
  SiteMessage message;
  for (std::size_t plan = 0; plan < kMaxRecoveryPlans + kMaxRefusedOffers; ++plan) {
    message.offers.statuses["plan" + std::to_string(plan)] = {};
  }
  CHECK(decode_site_message(encode(message)).ok());
  message.offers.statuses["more"] = {};
  CHECK_FALSE(decode_site_message(encode(message)).ok());
}

TEST_CASE_METHOD(TwoSites, "offers: invalid values from a peer never reach the log") {
  OffersReceived hostile{"north", {}, offer().offer};
  hostile.offer->declarations.recovery_plans.at("shop").rpo = Duration(-1);
  hostile.statuses["shop"].problems.assign(1000, notice::offer_vm_taken(std::string(900, 'x')));
  Event event = hostile;
  sanitize(event);
  const OffersReceived& clean = std::get<OffersReceived>(event);
  CHECK(clean.offer->problems.at(0) == notice::offer_malformed);
  CHECK(clean.statuses.at("shop").problems.back() == notice::plan_problems_omitted);
}

TEST_CASE_METHOD(TwoSites, "plan check: a failover needs points, a journal and capacity") {
  receive();
  CHECK(check_plan(state(), "shop", observed, cluster_now()).passed);
  const auto problem = [&] {
    const PlanCheck check = check_plan(state(), "shop", observed, cluster_now());
    CHECK_FALSE(check.passed);
    return check.findings.at(1);
  };
  SECTION("no point") {
    cluster.state().sites.plans.at("shop").vms.at(kDb).has_point = false;
    CHECK(problem() == notice::plan_vm_unplaced("db", notice::plan_vm_without_point()));
  }
  SECTION("no journal") {
    declare_peer("");
    CHECK(problem() == notice::plan_no_journal);
  }
  SECTION("the replica cannot be activated") {
    observed.at(kDb).obstacle = "no space";
    CHECK(problem() == notice::plan_replica_unusable("db", "no space"));
  }
  SECTION("the command would be rejected") {
    cluster.state().config.recovery_plans.at("shop").instant_every = Duration(60'000);
    CHECK(problem() == notice::plan_has_no_instant);
  }
  SECTION("no room") {
    for (const char* node : {"n1", "n2", "n3"}) {
      cluster.vm(std::string("on-") + node, {.on = node, .memory = gib(50)});
    }
    CHECK(problem() == notice::plan_vm_unplaced);
    CHECK_FALSE(forecast_site_loss(state(), "north", {}, cluster_now()).feasible);
  }
}

TEST_CASE_METHOD(TwoSites, "plan check: an inconclusive check is shown, but is not a problem") {
  receive();
  VmReadiness& readiness = cluster.vm_state("db").readiness;
  readiness.needs = Digest(1);
  const PlanCheck check = check_plan(state(), "shop", observed, cluster_now());
  CHECK(check.passed);
  CHECK(check.findings.at(1) == notice::plan_vm_unready);
}

TEST_CASE_METHOD(TwoSites, "plan check: a new replica does not wait for the periodic check") {
  receive();
  const Need disk{NeedKind::writable_file, "/san/new"};
  cluster.state().config.vms["db"].domain.devices.emplace(
      "disk/vdb", DeviceFacts{.writes = disk.name, .needs = {disk}});
  cluster.state().sites.plans.at("shop").receiving_node = NodeBoot{n1, state().nodes.at(n1).boot};
  VmReadiness& readiness = cluster.vm_state("db").readiness;
  readiness.needs = Digest(1);
  for (const NodeId node : {n1, n2, n3}) {
    readiness.unready.insert_or_assign(node, {{key_of(disk), CheckCause::missing}});
  }
  CHECK_FALSE(check_plan(state(), "shop", observed, cluster_now()).passed);
  observed.at(kDb).sources = {disk.name};
  CHECK(check_plan(state(), "shop", observed, cluster_now()).passed);
  cluster.vm_state("db").readiness.unready.insert_or_assign(
      n1, {{key_of(disk), CheckCause::read_only}});
  CHECK_FALSE(check_plan(state(), "shop", observed, cluster_now()).passed);
}

TEST_CASE_METHOD(TwoSites, "plan check: a partly restored disk matters only if the point has it") {
  receive();
  DomainFacts& domain = cluster.state().config.vms["db"].domain;
  domain.devices.emplace("disk/vdb", DeviceFacts{.writes = "/san/old"});
  domain.signatures.emplace("disk/vdb", DeviceSignature{.source = "/san/old", .written = true});
  cluster.state().partial_disks = {"/san/old"};
  observed.at(kDb).sources = {"/san/old"};
  CHECK_FALSE(check_plan(state(), "shop", observed, cluster_now()).passed);
  observed.at(kDb).sources = {"/san/new"};
  CHECK(check_plan(state(), "shop", observed, cluster_now()).passed);
}

TEST_CASE_METHOD(TwoSites, "plan check: a refused definition is a warning") {
  receive();
  ChangeConfiguration change = home.change();
  change.upsert.recovery_plans["shop"] = {.site = "south", .vms = {"db"}};
  home.must(change);
  ApplyOffer entry = offer();
  entry.offer.problems = {notice::offer_bridge_not_allowed("db", "br0")};
  refusal(entry);
  reply();
  const PlanCheck check = check_plan(state(), "shop", observed, cluster_now());
  CHECK(check.passed);
  CHECK(check.findings.at(1) == notice::plan_definition_refused);
  CHECK(plan_problems(state(), "shop").at(0) == notice::plan_definition_refused);
  const PlanCheck at_home = check_plan(home.state(), "shop", {}, cluster_now());
  CHECK(at_home.findings.front() == notice::plan_check_unknown);
  CHECK(at_home.findings.back() == notice::plan_definition_refused);
  observed.at(kDb).obstacle = "no space";
  CHECK_FALSE(check_plan(state(), "shop", observed, cluster_now()).passed);
}

TEST_CASE_METHOD(TwoSites, "plan check: a missing label of a failure domain is a warning") {
  receive();
  cluster.state().config.vms["db"].policy.placement.emplace().anti_affinity_by = "rack";
  const PlanCheck check = check_plan(state(), "shop", observed, cluster_now());
  CHECK(check.passed);
  CHECK(check.findings.at(1) == notice::plan_label_missing);
}

TEST_CASE_METHOD(TwoSites, "plan check: a network condition of the only node is a warning") {
  receive();
  cluster.state().config.vms["db"].domain.needs = {Need{NeedKind::bridge, "br0"}};
  for (const NodeId node : {n2, n3}) cluster.state().nodes.at(node).maintenance = true;
  cluster.state().nodes.at(n1).conditions[{ConditionKind::guest_network, "br0"}] = {};
  const PlanCheck check = check_plan(state(), "shop", observed, cluster_now());
  CHECK(check.passed);
  CHECK(check.findings.at(1) == notice::plan_vm_unready);
}

TEST_CASE_METHOD(TwoSites, "plan check: the node that wrote a replica defines its storage") {
  cluster.must(offer());
  cluster.must(ChangeReceivingNode{"shop"}, n3);
  cluster.must(ReportPoints{"shop", {}, {{kDb, true}}}, n3);
  CHECK(state().vms.at(kDb).readiness.storage.recorder.node == n3);
}

TEST_CASE_METHOD(TwoSites, "plan check: preemptible VMs make room for a failover") {
  receive();
  for (const char* node : {"n1", "n2", "n3"}) {
    cluster.vm(std::string("dev-") + node, {.on = node, .memory = gib(50), .preemptible = true});
  }
  const Forecast outcome = forecast_site_loss(state(), "north", {}, cluster_now());
  CHECK(outcome.feasible);
  CHECK(std::ranges::count(outcome.actions, ActionKind::preempt, &PlannedAction::kind) == 1);
  CHECK(active_on(outcome.after.vms.at(kDb)));
}

TEST_CASE_METHOD(TwoSites, "plan check: the home site receives the result, which is logged once") {
  receive();
  PlanAuditor auditor;
  auditor.reconcile(*this, observed);
  cluster.must(only<ReportOfferStatus>());
  reply();
  CHECK(plan_problems(home.state(), "shop").empty());
  CHECK(check_plan(home.state(), "shop", {}, cluster_now()).findings.at(1) ==
        notice::plan_check_not_current);
  next_step(Duration(60000));
  renew_checks();
  auditor.reconcile(*this, observed);
  CHECK(none<ReportOfferStatus>());
}

TEST_CASE_METHOD(TwoSites, "plan check: a missing or old result claims nothing") {
  receive();
  observed.at(kDb).checked.reset();
  if (GENERATE(false, true))
    observed.at(kDb).checked = cluster_now() + -2 * kActivationCheckValidity;
  const PlanCheck check = check_plan(state(), "shop", observed, cluster_now());
  CHECK_FALSE(check.passed);
  CHECK(check.findings.at(0) == notice::plan_check_unknown);
}

TEST_CASE_METHOD(TwoSites, "plan check: a lasting error reaches the home site, but is no problem") {
  receive();
  observed.at(kDb).error = "rejected";
  observed.at(kDb).failing_since = cluster_now() + -kLastingReplicaError;
  PlanAuditor().reconcile(*this, observed);
  cluster.must(only<ReportOfferStatus>());
  reply();
  CHECK(replica_errors(home.state(), "shop") ==
        std::vector{notice::plan_replica_error("db", "rejected")});
  CHECK(check_plan(state(), "shop", observed, cluster_now()).passed);
}

TEST_CASE_METHOD(TwoSites, "after_start: the command is repeated until it succeeds once") {
  take_over();
  cluster.run("db", "n1");
  AfterStartRunner runner;
  const auto step = [&](Duration elapsed) {
    next_step(elapsed);
    runner.reconcile(*this);
  };
  const auto waits = [&] {
    return start_after_blocker(state(), kApp, cluster_now(), cluster_now());
  };
  step({});
  CHECK(only<RunInGuest>().command == std::vector<std::string>{"/readdress", "--now", "test"});
  CHECK(waits() == notice::start_after_command_pending("db"));
  step(Duration(5000));
  CHECK(none<RunInGuest>());

  runner.on(*this, GuestCommandEnded{kDb, false, "exit code 1"});
  step({});
  CHECK(none<RunInGuest>());
  cluster.must(only<ReportAfterStart>());
  CHECK(after_start_problem(state(), kDb) ==
        notice::after_start_failed("db", "shop", "exit code 1"));
  step(Duration(5000));
  CHECK(none<ReportAfterStart>());
  CHECK(all<RunInGuest>().size() == 1);

  runner.on(*this, GuestCommandEnded{kDb, true, ""});
  step({});
  const auto success = only<ReportAfterStart>();
  cluster.must(success);
  step(Duration(60000));
  CHECK(none<RunInGuest>());
  CHECK(waits() == std::nullopt);

  arrive_at_site(cluster.state(), "shop", {Epoch(1), LogIndex(99)});
  CHECK(cluster.deliver(success).rejection == notice::after_start_outdated);
}

TEST_CASE_METHOD(TwoSites, "after_start: the command waits for the guest agent, but not forever") {
  take_over();
  cluster.run("db", "n1").vm_state("db").holders.begin()->second.agent = false;
  AfterStartRunner runner;
  runner.reconcile(*this);
  CHECK(none<RunInGuest>());
  next_step(std::chrono::minutes(2));
  runner.reconcile(*this);
  CHECK(all<RunInGuest>().size() == 1);
}

TEST_CASE_METHOD(TwoSites, "offers: a VM is offered with its profile's keys") {
  VmPolicy& profile = home.state().config.profiles["gold"];
  profile.priority = 900;
  profile.preemptible = true;
  profile.backup.emplace().repository = "vault";
  home.declaration("db").profile = "gold";
  home.declaration("db").policy.preemptible = false;
  const VmPolicy offered = offer().offer.declarations.vms.at("db").policy;
  CHECK(offered.priority == 900U);
  CHECK(offered.preemptible == false);
  CHECK(offered.backup == profile.backup);
}

TEST_CASE_METHOD(TwoSites, "offers: a plan of this site, or of a third one, keeps its name") {
  const bool is_home = GENERATE(false, true);
  cluster.state().sites.plans["shop"] = {.site = is_home ? "north" : "west", .home = is_home};
  CHECK(offer_conflict(state(), "north", offer().offer) == notice::offer_plan_name_taken);
}

TEST_CASE_METHOD(TwoSites, "offers: an operator can neither change nor forge a received plan") {
  receive();
  ChangeConfiguration change = cluster.change();
  const bool forged = GENERATE(false, true);
  change.upsert.recovery_plans[forged ? "mail" : "shop"] = {.site = "north", .received = forged};
  CHECK(check_received_plans(state(), change).at(0).notice == notice::config_plan_is_received);
}

TEST_CASE_METHOD(TwoSites, "plan check: a plan that this site cannot check does not pass") {
  take_over();
  const PlanCheck unknown = check_plan(state(), "mail", observed, cluster_now());
  CHECK_FALSE(unknown.passed);
  CHECK(unknown.findings.at(0) == notice::plan_not_declared);
  const PlanCheck owned = check_plan(state(), "shop", observed, cluster_now());
  CHECK_FALSE(owned.passed);
  CHECK(owned.findings.at(0) == notice::plan_check_unknown);
}

}  // namespace plan_offers_test

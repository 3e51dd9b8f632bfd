// The review that `clusterctl apply` shows before it applies a change.
#include "clusterd/engine/whatif/review.h"

#include <algorithm>

#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/reconfigure.h"
#include "clusterd/notices/review.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace review_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Lines = std::vector<std::string>;

// web runs on n1, and the change declares a second VM like it.
struct Applying : ClusterBuilder {
  ChangeConfiguration change;
  VmDeclaration& added = change.upsert.vms["new"];

  Applying() {
    node("n1").node("n2").vm("web", {.on = "n1"});
    settings([](ClusterSettings& s) { s.reserve_host_failures = 0; });
    state().config.domain_xml[Digest{}] = "<domain/>";
    added = declaration("web");
    added.domain.uuid = VmId{numbered_uuid(3, 99)};
  }
  ConfigurationReview reviewed() { return review(state(), change, state().time); }
  // Returns the VMs with this next step, as "vm@node".
  Lines next(NextStep step) {
    Lines lines;
    for (const Consequence& one : reviewed().consequences) {
      if (one.step == step) lines.push_back(one.vm + "@" + one.node);
    }
    return lines;
  }
  Notice wait_reason() {
    const std::vector<Consequence> steps = reviewed().consequences;
    const auto wait = std::ranges::find(steps, NextStep::wait, &Consequence::step);
    REQUIRE(wait != steps.end());
    return wait->reason.value();
  }
};

}  // namespace

TEST_CASE_METHOD(Applying, "review: it lists the VMs that will start and stop") {
  (change.upsert.vms["web"] = declaration("web")).policy.state = DesiredState::stopped;
  CHECK(next(NextStep::start) == Lines{"new@n2"});
  CHECK(next(NextStep::stop) == Lines{"web@n1"});
}

TEST_CASE_METHOD(Applying, "review: it explains why a new VM will not start") {
  SECTION("it waits for another VM") {
    added.policy.start_after = {"web"};
    vm_state("web").operation.emplace();
    CHECK(next(NextStep::wait) == Lines{"new@n2"});
    CHECK(wait_reason().contains(notice::start_after_not_running));
  }
  SECTION("no node can run it") {
    added.domain.size.memory = gib(62);
    node_state("n2").maintenance = true;
    CHECK(next(NextStep::wait) == Lines{"new@"});
    CHECK(wait_reason().contains(notice::excluded_memory));
    CHECK(wait_reason().contains(notice::excluded_maintenance));
  }
  SECTION("a dead node had the domain and may start it at boot") {
    node("n3").node_state("n3").facts.undeclared[added.domain.uuid].name = "new";
    record_death("n3");
    REQUIRE(next(NextStep::wait).size() == 1);
    CHECK(wait_reason() == notice::awaiting_absent_node_report(
                               notice::report_pending_until_boot("n3"), "new", "n3"));
    added.policy.state = DesiredState::stopped;
    CHECK(next(NextStep::wait).empty());
    added.policy.state = DesiredState::running;
  }
  SECTION("it is already running") {
    node_state("n2").facts.undeclared[added.domain.uuid].name = "new";
    CHECK(next(NextStep::wait) == Lines{"new@n2"});
    CHECK(wait_reason() == notice::review_vm_adopted);
  }
  CHECK(next(NextStep::start).empty());
}

TEST_CASE_METHOD(Applying, "review: it omits the consequences of earlier changes") {
  SECTION("a new size") {
    vm_state("web").definition.started_with = {gib(1), 1};
  }
  SECTION("an adopted VM that its node still lists as undeclared") {
    node_state("n1").facts.undeclared[vm_id("web")].name = "web";
    SECTION("and it is being started again") {
      vm_state("web").holders.at(host("n1")) = ObservedState{};
      vm_state("web").operation.emplace();
    }
    SECTION("and it runs") {}
  }
  REQUIRE(reviewed().consequences.size() == 1);
  CHECK(reviewed().consequences[0].vm == "new");
}

TEST_CASE_METHOD(Applying, "review: it lists the VMs that change only through their profile") {
  vm("edited").vm("other");
  state().config.profiles = {{"small", {}}, {"large", {}}};
  added.profile = declaration("web").profile = declaration("edited").profile = "small";
  declaration("other").profile = "large";
  (change.upsert.vms["edited"] = declaration("edited")).policy.priority = 900;
  change.upsert.profiles["small"].migration = MigrationPolicy::never;
  const std::vector<std::pair<std::string, std::string>> web_alone{{"web", "small"}};
  CHECK(reviewed().through_profile == web_alone);
  change.deletions = {{ConfigSection::profiles, "large"}};  // makes the change invalid
  CHECK(reviewed().through_profile == web_alone);
}

TEST_CASE("review: a VM without room for hot-plugging gets its new size at its next start") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("web", {.on = "n1"}).vm("db", {.on = "n2"});
  cluster.settings([](ClusterSettings& s) { s.reserve_host_failures = 0; });
  for (const char* name : {"web", "db"}) {
    const DomainFacts& domain = cluster.declaration(name).domain;
    cluster.state().config.domain_xml[domain.xml] = "<domain/>";
    cluster.vm_state(name).definition.started_with = domain.size;
  }
  ChangeConfiguration change;
  change.upsert.vms["web"] = cluster.declaration("web");
  change.upsert.vms["web"].domain.size.vcpus += 1;
  const ConfigurationReview reviewed = review(cluster.build(), change, cluster.state().time);
  REQUIRE(reviewed.consequences.size() == 1);
  CHECK(reviewed.consequences[0].vm == "web");
  CHECK(reviewed.consequences[0].step == NextStep::reconfigure);
  CHECK(reviewed.consequences[0].node == "n1");
  CHECK(reviewed.consequences[0].reason == notice::change_needs_restart);
}

TEST_CASE("review: a changed `vcpus` key gets a warning unless the domain XML agrees") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("web", {.on = "n1"});
  cluster.state().config.domain_xml[cluster.declaration("web").domain.xml] = "<domain/>";
  const ClusterState state = cluster.build();
  const auto warns = [&](std::uint32_t added) {
    auto web = state.config.vms.at("web");
    web.policy.vcpus = web.domain.size.vcpus + added;
    ChangeConfiguration change;
    change.upsert.vms["web"] = web;
    return std::ranges::any_of(
        review(state, change, state.time).validated.findings,
        [](const Finding& one) { return one.notice == notice::review_size_only_scheduled; });
  };
  CHECK(warns(1));
  CHECK_FALSE(warns(0));
}

TEST_CASE("review: a profile can be deleted only when no VM uses it") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("web", {.on = "n1"});
  cluster.state().config.profiles["small"];
  cluster.declaration("web").profile = "small";
  ChangeConfiguration change;
  change.deletions = {{ConfigSection::profiles, "small"}};
  const auto has_error = [&](const std::string& path, const Notice& error) {
    const std::vector<Finding> findings = validate_change(cluster.build(), change).findings;
    return std::ranges::count(findings, Finding{path, error}) > 0;
  };
  CHECK(has_error("vms.web.profile", notice::config_unknown_profile("small")));
  cluster.declaration("web").profile.clear();
  CHECK_FALSE(has_error("vms.web.profile", notice::config_unknown_profile("small")));
  CHECK(validate_change(cluster.build(), change).next.profiles.empty());
  change.deletions = {{ConfigSection::profiles, "large"}};
  CHECK(has_error("profiles.large", notice::delete_not_declared("large")));
}

TEST_CASE("review: it predicts the watchdogs, and warns about each risk") {
  Applying cluster;
  cluster.node("n3").settings([](ClusterSettings& s) { s.reserve_host_failures = 1; });
  for (const std::string name : {"n1", "n2", "n3"}) {
    FenceDevice& bmc = cluster.state().config.fence_devices["bmc-" + name];
    bmc.agent = "fence_ipmilan";
    bmc.options["ip"] = name;
    cluster.node_declaration(name).fencing = {{"bmc-" + name}};
    cluster.node_state(name).facts.watchdog = {.has_device = true, .single_link = true};
  }
  const auto warns = [&](const NoticeType<1>& type) {
    return std::ranges::any_of(cluster.reviewed().validated.findings,
                               [&](const Finding& finding) { return finding.notice == type; });
  };
  const auto gaps = [&] { return cluster.reviewed().reserve.value().power_loss.size(); };
  CHECK(gaps() == 3);
  CHECK(warns(notice::review_watchdog_unused));
  ClusterSettings& next = cluster.change.upsert.cluster.emplace(cluster.state().config.cluster);
  next.on_quorum_loss = OnQuorumLoss::self_fence;
  CHECK(gaps() == 0);
  CHECK(warns(notice::review_watchdog_single_link));
  for (auto& [id, node] : cluster.state().nodes) node.facts.watchdog.chosen = true;
  next = {};
  CHECK(gaps() == 0);
  CHECK_FALSE(warns(notice::review_watchdog_disarmed));
  next.on_quorum_loss = OnQuorumLoss::freeze;
  CHECK(gaps() == 3);
  CHECK(warns(notice::review_watchdog_disarmed));

  // By default, a watchdog counts only if a storage can have a heartbeat.
  for (auto& [id, node] : cluster.state().nodes) {
    node.facts.watchdog = {.has_device = true, .automatic = true};
  }
  next = {};
  CHECK(gaps() == 0);
  CHECK_FALSE(warns(notice::review_watchdog_awaits_path));
  next.automatic_heartbeats = false;
  CHECK(gaps() == 3);
  CHECK(warns(notice::review_watchdog_awaits_path));
  next = {};
  for (auto& [id, node] : cluster.state().nodes) {
    node.watchdog.emplace().problem = notice::watchdog_awaits_second_path();
  }
  CHECK(gaps() == 3);
  CHECK(warns(notice::review_watchdog_awaits_path));
  CHECK_FALSE(warns(notice::review_watchdog_unused));
  next.on_quorum_loss = OnQuorumLoss::self_fence;
  CHECK(gaps() == 0);
}

}  // namespace review_test

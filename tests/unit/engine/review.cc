// What `clusterctl apply` tells before anybody agrees.
#include "clusterd/engine/review.h"

#include <algorithm>
#include <catch2/catch.hpp>

#include "tests/support/cluster_builder.h"

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Lines = std::vector<std::string>;

// web runs on n1; the change declares another one like it.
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
  ConfigurationReview told() { return review(state(), change, state().time); }
  // "web n1: reason"
  Lines next(NextStep step) {
    Lines lines;
    for (const Consequence& one : told().consequences) {
      if (one.step == step) lines.push_back(one.vm + " " + one.node + ": " + one.reason);
    }
    return lines;
  }
};

}  // namespace

TEST_CASE_METHOD(Applying, "review: who will start and who will be stopped is told") {
  (change.upsert.vms["web"] = declaration("web")).policy.state = DesiredState::stopped;
  CHECK(next(NextStep::start) == Lines{"new n2: "});
  CHECK(next(NextStep::stop) == Lines{"web n1: "});
}

TEST_CASE_METHOD(Applying, "review: of a new VM that will not start it is told why") {
  SECTION("it waits for another one") {
    added.policy.start_after = {"web"};
    vm_state("web").operation.emplace();
    CHECK(next(NextStep::wait) == Lines{"new n2: start_after: web does not run yet"});
  }
  SECTION("no host takes it") {
    added.domain.size.memory = gib(62);
    node_state("n2").maintenance = true;
    CHECK(next(NextStep::wait) == Lines{"new : n1: memory: needs 62 GiB, 60 GiB free; "
                                        "n2: maintenance: is in maintenance"});
  }
  SECTION("a dead host had it, and may start it when it boots") {
    node("n3").node_state("n3").facts.undeclared[added.domain.uuid].name = "new";
    prove_dead("n3");
    const Lines waits = next(NextStep::wait);
    REQUIRE(waits.size() == 1);
    CHECK_THAT(waits[0], Catch::Contains("`clusterctl vm start new --not-on n3`"));
    added.policy.state = DesiredState::stopped;
    CHECK(next(NextStep::wait).empty());
    added.policy.state = DesiredState::running;
  }
  SECTION("it runs already") {
    node_state("n2").facts.undeclared[added.domain.uuid].name = "new";
    CHECK(next(NextStep::wait) == Lines{"new n2: it runs there already, and is adopted"});
  }
  CHECK(next(NextStep::start).empty());
}

TEST_CASE_METHOD(Applying, "review: what an earlier change has caused is not told again") {
  SECTION("a new size") { vm_state("web").started_with = {gib(1), 1}; }
  SECTION("an adoption, of which its host's list does not know yet") {
    node_state("n1").facts.undeclared[vm_id("web")].name = "web";
    SECTION("and it is being started again") {
      vm_state("web").holders.at(host("n1")) = Sighting{};
      vm_state("web").operation.emplace();
    }
    SECTION("and it runs") {}
  }
  REQUIRE(told().consequences.size() == 1);
  CHECK(told().consequences[0].vm == "new");
}

TEST_CASE_METHOD(Applying, "review: VMs that change only through their profile are named") {
  vm("edited").vm("other");
  state().config.profiles = {{"small", {}}, {"large", {}}};
  added.profile = declaration("web").profile = declaration("edited").profile = "small";
  declaration("other").profile = "large";
  (change.upsert.vms["edited"] = declaration("edited")).policy.priority = 900;
  change.upsert.profiles["small"].migration = MigrationPolicy::never;
  const std::vector<std::pair<std::string, std::string>> web_alone{{"web", "small"}};
  CHECK(told().through_profile == web_alone);
  change.delete_profiles = {"large"};  // is refused
  CHECK(told().through_profile == web_alone);
}

TEST_CASE("review: a new size of a VM that runs counts from its next start") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("web", {.on = "n1"}).vm("db", {.on = "n2"});
  cluster.settings([](ClusterSettings& s) { s.reserve_host_failures = 0; });
  for (const char* name : {"web", "db"}) {
    const DomainFacts& domain = cluster.declaration(name).domain;
    cluster.state().config.domain_xml[domain.xml] = "<domain/>";
    cluster.vm_state(name).started_with = domain.size;
  }
  ChangeConfiguration change;
  change.upsert.vms["web"] = cluster.declaration("web");
  change.upsert.vms["web"].domain.size.vcpus += 1;
  const ConfigurationReview told = review(cluster.build(), change, cluster.state().time);
  REQUIRE(told.consequences.size() == 1);
  CHECK(told.consequences[0].vm == "web");
  CHECK(told.consequences[0].step == NextStep::resize);
  CHECK(told.consequences[0].node == "n1");
  CHECK(told.consequences[0].reason.find("until its next start, then") != std::string::npos);
}

TEST_CASE("review: a profile goes when no VM uses it any more") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("web", {.on = "n1"});
  cluster.state().config.profiles["small"];
  cluster.declaration("web").profile = "small";
  ChangeConfiguration change;
  change.delete_profiles = {"small"};
  const auto refused = [&](const std::string& path, const std::string& why) {
    const std::vector<Finding> findings = judge(cluster.build(), change).findings;
    return std::any_of(findings.begin(), findings.end(), [&](const Finding& finding) {
      return finding.severity == Severity::error && finding.path == path && finding.message == why;
    });
  };
  CHECK(refused("vms.web.profile", "there is no profile small"));
  cluster.declaration("web").profile.clear();
  CHECK_FALSE(refused("vms.web.profile", "there is no profile small"));
  CHECK(judge(cluster.build(), change).next.profiles.empty());
  change.delete_profiles = {"large"};
  CHECK(refused("profiles.large", "there is no profile large"));
}

#include <algorithm>
#include <random>
#include <string>
#include <vector>

#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/scheduler/repair_status.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/engine/whatif/review.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/repair.h"
#include "clusterd/notices/reserve.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace rule_repairs_test {

using namespace clusterd;
using test::gib;
using Lines = std::vector<std::string>;

namespace {

// Three nodes of 16 GiB, on which the planned migrations pass through the real `apply`.
struct Cluster : test::ClusterBuilder {
  Cluster() {
    for (const char* name : {"n1", "n2", "n3"}) node(name, {.memory = gib(16)});
    state().config.domain_xml[Digest{}] = "<domain/>";
  }

  PlacementRules& rules(const std::string& name) { return *declaration(name).policy.placement; }
  void pin(const std::string& name) { declaration(name).policy.migration = MigrationPolicy::never; }

  std::optional<Notice> deliver(NodeId sender, Body body) {
    const Message message{state().position.epoch, state().view.voters.at(sender).incarnation,
                          state().time, std::move(body)};
    return apply(state(), {sender, message, Digest(1)}).rejection;
  }

  void finish_phase(const VmId& id, DomainState domain) {
    const VmOperation operation = *state().vms.at(id).operation;
    REQUIRE_FALSE(deliver(operation.executor.node,
                          VmOperationResult{operation.id, id, Outcome::done, domain, {}}));
  }

  // Begins the migrations of one plan. Fails if the plan has any other intent.
  std::vector<MigrateVm> begin() {
    std::vector<MigrateVm> begun;
    for (const Body& intent : plan_vms(state(), state().time).intents) {
      REQUIRE(std::holds_alternative<MigrateVm>(intent));
      REQUIRE_FALSE(deliver(NodeId(1), intent));
      begun.push_back(std::get<MigrateVm>(intent));
    }
    return begun;
  }

  // Completes one migration after each plan, until none is left. Returns them as "vm>node".
  Lines repair() {
    Lines lines;
    std::vector<MigrateVm> open;
    for (;;) {
      for (const MigrateVm& one : begin()) {
        lines.push_back(state().vms.at(one.vm).name + ">" + node_name(state(), one.to.node));
        open.push_back(one);
      }
      REQUIRE(lines.size() <= 3 * state().vms.size());
      if (open.empty()) return lines;
      finish_phase(open.front().vm, DomainState::absent);
      finish_phase(open.front().vm, DomainState::running);
      open.erase(open.begin());
    }
  }

  Lines violations() {
    Lines lines;
    for (const auto& one : report_violations(state(), plan_vms(state(), state().time))) {
      lines.push_back(one.vm + " " + std::string(name_of(one.rule)) + " " +
                      std::string(name_of(one.repair)));
    }
    return lines;
  }
};

// The small VM a and the large VM b run on n1, and have anti-affinity.
struct Pair : Cluster {
  Pair() {
    vm("a", {.on = "n1", .memory = gib(2)}).vm("b", {.on = "n1"});
    rules("b").anti_affinity = {"a"};
  }
};

}  // namespace

TEST_CASE("repairs: a VM leaves a node that any of its rules forbids") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1"});
  std::string rule;
  SECTION("allow") {
    rule = "allow";
    cluster.rules("a").allow = {"n2"};
  }
  SECTION("avoid") {
    rule = "avoid";
    cluster.rules("a").avoid = {"n1"};
  }
  SECTION("exclusive") {
    rule = "exclusive";
    cluster.node_declaration("n1").exclusive = true;
    cluster.declaration("a").policy = {};
  }
  SECTION("requires") {
    rule = "requires";
    cluster.declaration("a").policy.requires_ = std::set<std::string>{"san"};
    cluster.node_declaration("n2").provides = {"san"};
  }
  SECTION("node_selector") {
    rule = "node_selector";
    cluster.rules("a").node_selector["disk"] = {"ssd"};
    cluster.node_declaration("n2").labels["disk"] = "ssd";
  }
  CHECK(cluster.violations() == Lines{"a " + rule + " migrating"});
  CHECK(cluster.repair() == Lines{"a>n2"});
  CHECK(cluster.violations().empty());
}

TEST_CASE("repairs: the smaller VM of a pair migrates, unless it cannot") {
  Pair cluster;
  SECTION("both can") {
    CHECK(cluster.violations() == Lines{"a anti_affinity migrating", "b anti_affinity migrating"});
    CHECK(cluster.repair() == Lines{"a>n2"});
  }
  SECTION("it may not migrate") {
    cluster.pin("a");
    CHECK(cluster.repair() == Lines{"b>n2"});
  }
  SECTION("it has no other node") {
    cluster.rules("a").allow = {"n1"};
    CHECK(cluster.repair() == Lines{"b>n2"});
  }
  SECTION("it is unmanaged") {
    cluster.command("a", DesiredState::unmanaged);
    CHECK(cluster.repair() == Lines{"b>n2"});
  }
  SECTION("its last migration has failed") {
    cluster.vm_state("a").migration = {.failed = 1, .next = cluster.state().time + Duration(1)};
    CHECK(cluster.repair() == Lines{"b>n2"});
  }
  CHECK(cluster.violations().empty());
}

TEST_CASE("repairs: a VM is never stopped for a rule, and the violation raises an alarm") {
  Pair cluster;
  cluster.pin("a");
  cluster.declaration("b").policy.migration = MigrationPolicy::restart;
  CHECK(cluster.repair().empty());
  CHECK(cluster.violations() == Lines{"a anti_affinity impossible", "b anti_affinity impossible"});
  const StatusReport status = report_status(cluster.state(), {}, cluster.state().time);
  CHECK(std::ranges::count_if(status.alarms, [](const Notice& alarm) {
          return alarm == notice::alarm_rule_violated;
        }) == 2);
}

TEST_CASE("repairs: a repair waits for conditions that pass") {
  Pair cluster;
  cluster.pin("b");
  SECTION("a paused guest") {
    cluster.vm_state("a").holders.begin()->second.state = DomainState::paused;
  }
  SECTION("a back-off") {
    cluster.vm_state("a").migration = {.failed = 1, .next = cluster.state().time + Duration(1)};
  }
  SECTION("a disarmed cluster") {
    cluster.state().disarm.emplace();
  }
  SECTION("the recovery of a lost node") {
    cluster.vm("c", {.on = "n3"}).lose("n3");
  }
  CHECK(cluster.repair().empty());
  CHECK(cluster.violations() == Lines{"a anti_affinity waiting", "b anti_affinity waiting"});
}

TEST_CASE("repairs: the targets take turns after failed migrations") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1", .placement = {.avoid = {"n1"}}});
  const std::uint32_t failed = GENERATE(1U, 2U, 3U);
  cluster.vm_state("a").migration.failed = failed;
  CHECK(cluster.repair() == Lines{failed == 2 ? "a>n2" : "a>n3"});
}

TEST_CASE("repairs: a repair leaves the room of a recovery that is delayed") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1", .memory = gib(10), .placement = {.avoid = {"n1"}}});
  cluster.vm("b", {.on = "n3", .memory = gib(10)}).record_death("n3");
  cluster.vm_state("b").failures.next_try = cluster.state().time + Duration(1000);
  const Detail detail = GENERATE(clusterd::Detail::full, clusterd::Detail::omit);
  CHECK(plan_vms(cluster.state(), cluster.state().time, detail).intents.empty());
}

TEST_CASE("repairs: the failback of an affinity group is not undone halfway") {
  Cluster cluster;
  cluster.state().config.cluster.parallel_migrations_per_node = 1;
  for (const char* name : {"a", "b", "c"}) {
    cluster.vm(name, {.on = "n2"});
    cluster.declaration(name).policy.failback = Failback::automatic;
    cluster.vm_state(name).migration.home = cluster.node_id("n1");
  }
  cluster.rules("a").affinity = {"b", "c"};
  CHECK(cluster.repair() == Lines{"a>n1", "b>n1", "c>n1"});
}

TEST_CASE("repairs: one large VM migrates instead of the three that conflict with it") {
  Cluster cluster;
  cluster.vm("hub",
             {.on = "n1", .memory = gib(8), .placement = {.anti_affinity = {"a", "b", "c"}}});
  for (const char* name : {"a", "b", "c"}) cluster.vm(name, {.on = "n1", .memory = gib(1)});
  CHECK(cluster.repair() == Lines{"hub>n2"});
}

TEST_CASE("repairs: a VM that has to leave anyway also repairs its anti-affinity") {
  Pair cluster;
  cluster.rules("b").avoid = {"n1"};
  CHECK(cluster.repair() == Lines{"b>n2"});
}

TEST_CASE("repairs: anti-affinity by rack moves a VM to another rack") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1", .memory = gib(2)}).vm("b", {.on = "n2"});
  cluster.rules("b") = {.anti_affinity = {"a"}, .anti_affinity_by = "rack"};
  cluster.node_declaration("n1").labels["rack"] = "x";
  cluster.node_declaration("n2").labels["rack"] = "x";
  cluster.node_declaration("n3").labels["rack"] = "y";
  CHECK(cluster.repair() == Lines{"a>n3"});
}

TEST_CASE("repairs: a split affinity group gathers with the fewest migrations") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1", .placement = {.affinity = {"b", "c"}}});
  cluster.vm("b", {.on = "n2", .memory = gib(1)}).vm("c", {.on = "n2", .memory = gib(1)});
  SECTION("at the majority") {
    CHECK(cluster.repair() == Lines{"a>n2"});
  }
  SECTION("at a member that may not migrate") {
    cluster.pin("a");
    CHECK(cluster.repair() == Lines{"b>n1", "c>n1"});
  }
  SECTION("at a member whose migrations keep failing") {
    cluster.vm_state("a").migration = {.failed = 1, .next = cluster.state().time + Duration(1)};
    CHECK(cluster.repair().empty());
    cluster.vm_state("a").migration.failed = 3;
    CHECK(cluster.repair() == Lines{"b>n1", "c>n1"});
  }
  SECTION("on a third node if the rules allow no other") {
    cluster.rules("a").avoid = {"n2"};
    cluster.rules("b").avoid = {"n1"};
    CHECK(cluster.repair() == Lines{"a>n3", "b>n3", "c>n3"});
  }
  CHECK(cluster.violations().empty());
}

TEST_CASE("repairs: a group that leaves a conflict does not return to its last member") {
  Cluster cluster;
  cluster.state().config.cluster.parallel_migrations_per_node = 1;
  cluster.vm("a", {.on = "n1", .memory = gib(1), .placement = {.affinity = {"b"}}});
  cluster.vm("b", {.on = "n1", .placement = {.anti_affinity = {"c"}}}).vm("c", {.on = "n1"});
  cluster.pin("c");
  CHECK(cluster.repair() == Lines{"a>n2", "b>n2"});
}

TEST_CASE("repairs: no member leaves a group that cannot move as a whole") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1", .placement = {.avoid = {"n1"}, .affinity = {"b"}}});
  cluster.vm("b", {.on = "n1"});
  cluster.pin("b");
  CHECK(cluster.repair().empty());
  CHECK(cluster.violations() == Lines{"a avoid impossible"});
  const VmId a = cluster.vm_id("a");
  CHECK(
      cluster.deliver(NodeId(1), MigrateVm{a, cluster.vm_state("a").generation, cluster.host("n1"),
                                           cluster.host("n2"), Cause::placement_rule}));
}

TEST_CASE("repairs: a review announces the migrations, and the violations that remain") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1"}).vm("b", {.on = "n1"});
  cluster.pin("b");
  ChangeConfiguration change;
  for (const char* name : {"a", "b"}) {
    change.upsert.vms[name] = cluster.declaration(name);
    change.upsert.vms[name].policy.placement->avoid = {"n1"};
  }
  const ConfigurationReview reviewed = review(cluster.state(), change, cluster.state().time);
  REQUIRE(reviewed.migrations.size() == 1);
  const MigrationReport& migration = reviewed.migrations.front();
  CHECK(Lines{migration.vm, migration.from, migration.to} == Lines{"a", "n1", "n2"});
  CHECK(migration.cause == Cause::placement_rule);
  REQUIRE(reviewed.violations.size() == 1);
  CHECK(reviewed.violations.front().vm == "b");
  CHECK(reviewed.violations.front().repair == Repair::impossible);
}

TEST_CASE("repairs: admission control evaluates the cluster after the repairs") {
  Cluster cluster;
  cluster.vm("a", {.on = "n1"});
  ChangeConfiguration change;
  change.upsert.vms["a"] = cluster.declaration("a");
  // On n1, the VM could still fail over to n2. After the repair, it has no second node.
  change.upsert.vms["a"].policy.placement->allow = {"n2"};
  const ConfigurationReview reviewed = review(cluster.state(), change, cluster.state().time);
  const Finding* error = first_error(reviewed.validated.findings);
  REQUIRE(error != nullptr);
  CHECK(error->notice == notice::admission_denied);
}

TEST_CASE("repairs: random rules are repaired in few migrations, or reported as impossible") {
  for (std::uint32_t seed = 1; seed <= 300; ++seed) {
    CAPTURE(seed);
    std::mt19937 random(seed);
    const auto pick = [&](const char* prefix, std::uint32_t count) {
      return prefix + std::to_string(1 + random() % count);
    };
    Cluster cluster;
    cluster.state().config.cluster.parallel_migrations_per_node = 1 + seed % 2;
    for (int i = 1; i <= 7; ++i) {
      const std::string name = "v" + std::to_string(i);
      const std::string node = pick("n", 3);
      cluster.vm(name, {.on = node, .memory = gib(1 + random() % 5)});
      if (random() % 6 == 0) cluster.pin(name);
      if (random() % 4 == 0) cluster.rules(name).avoid = {pick("n", 3)};
      if (random() % 3 == 0) cluster.rules(name).anti_affinity = {pick("v", 7)};
      if (random() % 4 == 0) cluster.rules(name).affinity = {pick("v", 7)};
    }
    const std::size_t before = find_violations(cluster.state()).size();
    const bool migrated = !cluster.repair().empty();
    const Lines left = cluster.violations();
    CAPTURE(left);
    CHECK(left.size() + (migrated ? 1 : 0) <= before);
    for (const std::string& line : left) CHECK(line.ends_with("impossible"));
  }
}

}  // namespace rule_repairs_test

// Negative controls of the checker for the nodes that daemons choose.
#include "tests/sim/choice_checker.h"

#include "clusterd/engine/vm/constraints/capacity.h"
#include "tests/sim/cluster.h"
#include "tests/support/catch.h"

namespace choice_checker_test {

using namespace clusterd;
using namespace clusterd::sim;

namespace {

// Has the state of a settled cluster, in which vm1 is stopped and n1 is evacuated.
struct Choices {
  SimCluster cluster{{.nodes = 2, .backups = 0, .vms = 1, .admission = Admission::warn}};
  ChoiceChecker checker{cluster.env()};
  ClusterState state;
  VmId vm = vm_id(1);

  Choices() {
    REQUIRE(cluster.bootstrap().empty());
    state = cluster.node(1).state();
    state.vms.at(vm).holders.clear();
    state.config.cluster.conditions.sensor = ConditionPolicy::evacuate;
    state.nodes.at(NodeId(1)).conditions[{ConditionKind::sensor, "fan"}];
    state.sites.plans["shop"].vms[vm];
  }
  [[nodiscard]] NodeBoot host(std::uint32_t number) const {
    return {NodeId(number), state.nodes.at(NodeId(number)).boot};
  }
  // Returns the rule that the proposal of n1 violates, if any.
  std::string rule(const Body& proposal) {
    const auto violation = checker.check(NodeId(1), 1, state, proposal);
    return violation ? violation->rule : "";
  }
};

}  // namespace

TEST_CASE("choice checker: R36 catches each role on an evacuated node while a sound one fits") {
  Choices choices;
  choices.state.vms.at(choices.vm).disks.restore.emplace();
  std::vector<Body> proposals{StartVm{choices.vm, {}, choices.host(1)},
                              MigrateVm{choices.vm, {}, {}, choices.host(1)},
                              ChangeReceivingNode{"shop", true}};
  for (const auto kind : {BackupJobKind::backup, BackupJobKind::restore, BackupJobKind::test}) {
    proposals.emplace_back(StartBackupJob{{}, {kind, choices.vm, "vault"}, choices.host(1)});
  }
  for (const Body& proposal : proposals) CHECK(choices.rule(proposal) == "R36");
  choices.state.nodes.at(NodeId(2)).maintenance = true;
  for (const Body& proposal : proposals) CHECK(choices.rule(proposal).empty());
}

TEST_CASE("choice checker: an automatic test does not fit into the margin of a sound node") {
  Choices choices;
  HostFacts& sound = choices.state.nodes.at(NodeId(2)).facts;
  sound.total.memory = capacity_of(choices.state, NodeId(2)).memory;
  sound.margin.per_vm = sound.total.memory;
  StartBackupJob job{{}, {BackupJobKind::test, choices.vm, "vault"}, choices.host(1)};
  CHECK(choices.rule(job) == "R36");
  job.task.automatic = true;
  CHECK(choices.rule(job).empty());
}

TEST_CASE("choice checker: R36 catches the test of a plan that stays on an evacuated node") {
  Choices choices;
  choices.state.sites.plans.at("shop").receiving_node = choices.host(1);
  choices.checker.on_applied(NodeId(1), 1, choices.state);
  CHECK(choices.rule(StartSiteTest{"shop"}).empty());
  choices.cluster.run_for(std::chrono::minutes(4));
  CHECK(choices.rule(StartSiteTest{"shop"}) == "R36");
}

TEST_CASE("choice checker: B2 catches only an optional migration to a copy that differs") {
  Choices choices;
  const auto migration = [&](Cause cause) {
    return choices.rule(MigrateVm{choices.vm, {}, choices.host(1), choices.host(2), cause});
  };
  choices.state.mirrors["m1"].vm = choices.vm;
  CHECK(migration(Cause::failback).empty());
  choices.state.mirrors["m1"].mismatch = 4096;
  CHECK(migration(Cause::failback) == "B2");
  CHECK(migration(Cause::balance) == "B2");
  CHECK(migration(Cause::maintenance).empty());
}

}  // namespace choice_checker_test

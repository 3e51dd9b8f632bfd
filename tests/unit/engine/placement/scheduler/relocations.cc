// Tests which VMs relocate and where to, and the two phases of a live migration (R24).
#include "clusterd/engine/placement/scheduler/relocations.h"

#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace relocations_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::gib;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};
constexpr NodeId n4{4};

// Proposes and applies an entry as the node's current daemon.
Applied deliver(ClusterState& state, NodeId from, Body body) {
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation = state.view.voters.at(from).incarnation;
  message.stamp = state.time + Duration(10);
  message.body = prepare_proposal(state, std::move(body), message.stamp);
  return apply(state, {from, message, Digest(1)});
}

ClusterBuilder three_and_a_backup() {
  ClusterBuilder builder;
  builder.node("n1").node("n2").node("n3").backup("n4");
  return builder;
}

std::optional<NodeId> goes_to(const RelocationPlan& plan, const VmId& vm) {
  for (const Relocation& move : plan.relocations) {
    const auto* chosen = std::get_if<Chosen>(&move.result);
    if (move.vm == vm && chosen != nullptr) return chosen->node;
  }
  return std::nullopt;
}

std::optional<Notice> stays_because(const ClusterState& state, const RelocationPlan& plan,
                                    const VmId& vm) {
  for (const Relocation& move : plan.relocations) {
    const auto* none = std::get_if<NoCandidate>(&move.result);
    if (move.vm == vm && none != nullptr) return describe(state, *none);
  }
  return std::nullopt;
}

// A VM that is migrating from n1 to n2. The target has admitted it.
struct Migrating {
  ClusterState state;
  VmId web;
  OpId op;

  Migrating() {
    ClusterBuilder builder = three_and_a_backup();
    builder.vm("web", {.on = "n1"});
    state = builder.build();
    web = state.vms.begin()->first;
    const NodeBoot from = vm().holders.begin()->first;
    const NodeBoot to{n2, state.view.voters.at(n2).boot};
    REQUIRE_FALSE(deliver(state, n1, MigrateVm{web, vm().generation, from, to}).rejection);
    op = vm().operation->id;
    REQUIRE_FALSE(deliver(state, n2, AdmitVm{op, web}).rejection);
    REQUIRE(vm().operation->migration->admitted);
    REQUIRE(vm().holders.size() == 2);
  }
  VmState& vm() { return state.vms.at(web); }
  void source_reports(Outcome outcome, DomainState found) {
    deliver(state, n1, VmOperationResult{op, web, outcome, found, "", {}});
  }
  void target_reports(Outcome outcome, DomainState found) {
    deliver(state, n2, VmOperationResult{op, web, outcome, found, "", {}});
  }
  void n1_dies() {
    InstallView activate;
    activate.epoch = state.position.epoch.next();
    activate.members = state.view.voters;
    activate.members.erase(n1);
    activate.votes = state.view.votes;
    activate.trusted = true;
    for (const auto& [id, node] : state.nodes) activate.names[id] = node.name;
    deliver(state, n2, activate);
    deliver(state, n2, CommitView{});
    const NodeBoot dead{n1, state.nodes.at(n1).boot};
    REQUIRE_FALSE(
        deliver(state, n2, NodeCommandEntry{dead, NodeCommandKind::confirm_dead, false, 1})
            .rejection);
  }
};

}  // namespace

TEST_CASE("migration: the target continues the guest after the source has completed the handover") {
  Migrating lab;
  lab.source_reports(Outcome::done, DomainState::absent);
  REQUIRE(lab.vm().operation);
  CHECK(lab.vm().operation->kind == VmOpKind::migrate_finish);
  CHECK(lab.vm().operation->executor.node == n2);
  CHECK(lab.vm().holders.size() == 1);
  lab.target_reports(Outcome::done, DomainState::running);
  CHECK_FALSE(lab.vm().operation);
  CHECK(active_on(lab.vm())->node == n2);
}

TEST_CASE("migration: the target's copy is destroyed if the guest stays on the source") {
  Migrating lab;
  lab.source_reports(Outcome::failed_without_effect, DomainState::running);
  CHECK_FALSE(lab.vm().operation);
  REQUIRE(lab.vm().stale_target);
  CHECK(lab.vm().stale_target->kind == VmOpKind::migrate_cleanup);
  CHECK(lab.vm().stale_target->executor.node == n2);
  const auto again = find_destination(lab.state, lab.state.vms.begin()->first, n2, lab.state.time);
  CHECK(describe(lab.state, std::get<NoCandidate>(again)).contains(notice::excluded_stale_target));
  lab.target_reports(Outcome::done, DomainState::running);
  CHECK(lab.vm().stale_target->unknown);
  lab.target_reports(Outcome::done, DomainState::absent);
  CHECK_FALSE(lab.vm().stale_target);
  CHECK(active_on(lab.vm())->node == n1);
  CHECK(lab.vm().holders.size() == 1);
  CHECK(lab.vm().migration.next > lab.state.time);
}

TEST_CASE("migration: a guest that disappears before the handover is not continued") {
  Migrating lab;
  lab.source_reports(Outcome::failed_without_effect, DomainState::absent);
  CHECK(lab.vm().operation->kind == VmOpKind::migrate_cleanup);
  CHECK(should_run(lab.vm()));
  lab.target_reports(Outcome::done, DomainState::absent);
  CHECK(lab.vm().holders.empty());
}

TEST_CASE("migration: the copy is not continued if the source dies, as the disks may be newer") {
  Migrating lab;
  lab.n1_dies();
  REQUIRE(lab.vm().operation);
  CHECK(lab.vm().operation->kind == VmOpKind::migrate_cleanup);
  CHECK(lab.vm().operation->executor.node == n2);
  CHECK(lab.vm().next_cause == Cause::node_lost);
}

TEST_CASE("migration: starts and state reports for a migrating VM are rejected") {
  Migrating lab;
  const NodeBoot n3_host{n3, lab.state.view.voters.at(n3).boot};
  CHECK(deliver(lab.state, n3, StartVm{lab.web, lab.vm().generation, n3_host}).rejection);
  const ReportVm gone{
      lab.web, lab.vm().generation, DomainState::absent, StopCause::none, false, {}, {}, {}};
  CHECK(deliver(lab.state, n2, gone).rejection);
  CHECK(lab.vm().holders.size() == 2);
}

TEST_CASE("relocations: the VMs of a drained node go to the workers and then to the spare node") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("a", {.on = "n1", .memory = gib(40)}).vm("b", {.on = "n1", .memory = gib(40)});
  builder.vm("c", {.on = "n1", .memory = gib(40)}).vm("d", {.on = "n1", .memory = gib(40)});
  builder.state().config.cluster.parallel_migrations_per_node = std::nullopt;
  ClusterState state = builder.build();
  CHECK(plan_relocations(state, state.time).relocations.empty());
  state.nodes.at(n1).maintenance = true;
  const RelocationPlan plan = plan_relocations(state, state.time);
  REQUIRE(plan.relocations.size() == 4);
  FlatSet<NodeId> targets;
  for (const Relocation& move : plan.relocations) {
    if (const auto to = goes_to(plan, move.vm)) targets.insert(*to);
  }
  CHECK(targets == FlatSet<NodeId>{n2, n3, n4});
  const auto without = std::count_if(
      plan.relocations.begin(), plan.relocations.end(),
      [](const Relocation& move) { return std::holds_alternative<NoCandidate>(move.result); });
  CHECK(without == 1);
}

TEST_CASE("relocations: parallel_migrations_per_node limits the migrations") {
  ClusterBuilder builder = three_and_a_backup();
  for (const char* name : {"a", "b", "c", "d", "e"}) builder.vm(name, {.on = "n1"});
  ClusterState state = builder.build();
  state.nodes.at(n1).maintenance = true;
  const VmPlan plan = plan_vms(state, state.time);
  const auto relocations =
      std::count_if(plan.intents.begin(), plan.intents.end(),
                    [](const Body& body) { return std::holds_alternative<MigrateVm>(body); });
  CHECK(relocations == 2);
  CHECK(plan.relocations.size() == 5);
}

TEST_CASE("relocations: a guest with the host's CPU migrates only within its CPU pool") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n1"});
  ClusterState state = builder.build();
  const VmId web = state.vms.begin()->first;
  for (auto& [id, node] : state.nodes) {
    node.facts.cpu_model = id == n1 || id == n3 ? "EPYC-Milan" : "EPYC-Rome";
    node.facts.cpu_features = digest_of(node.facts.cpu_model);
  }
  state.nodes.at(n1).maintenance = true;
  state.config.vms["web"].domain.cpu.mode = CpuMode::host_passthrough;
  CHECK(goes_to(plan_relocations(state, state.time), web) == n3);
  state.nodes.at(n3).maintenance = true;
  const auto why = stays_because(state, plan_relocations(state, state.time), web);
  CHECK(why.value().contains(notice::excluded_cpu_pool));
  state.config.vms["web"].domain.cpu.mode = CpuMode::custom;
  CHECK(goes_to(plan_relocations(state, state.time), web) == n2);
}

TEST_CASE("relocations: a stopped VM keeps room only where its affinity group can follow") {
  ClusterBuilder builder;
  builder.node("n1").node("n2", {.memory = gib(128)}).node("n3");
  builder.vm("db", {.placement = {.affinity = {"web"}}}).vm("web", {.on = "n1"});
  builder.declaration("db").policy.migration = MigrationPolicy::restart;
  builder.declaration("web").domain.cpu.mode = CpuMode::host_passthrough;
  builder.vm_state("db").last_host = builder.host("n1");
  builder.vm_state("db").next_cause = Cause::maintenance;
  ClusterState state = builder.build();
  for (auto& [id, node] : state.nodes) {
    node.facts.cpu_model = id == n2 ? "EPYC-Rome" : "EPYC-Milan";
    node.facts.cpu_features = digest_of(node.facts.cpu_model);
  }
  state.nodes.at(n1).maintenance = true;
  const VmPlan plan = plan_vms(state, state.time);
  REQUIRE(plan.placements.size() == 1);
  CHECK(direct_node(plan.placements.front().result) == n3);
  CHECK(goes_to({plan.relocations}, builder.vm_id("web")) == n3);
}

TEST_CASE("relocations: what-if reports a VM that a drain cannot migrate") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n1"}).vm("old", {.on = "n1"});
  builder.declaration("old").policy.migration = MigrationPolicy::never;
  const ClusterState state = builder.build();
  const Forecast predicted = forecast(state, {}, state.time, {n1});
  REQUIRE(predicted.actions.size() == 1);
  CHECK(predicted.actions.front().kind == ActionKind::migrate);
  const ForecastReport report = report_forecast(state, predicted);
  REQUIRE(report.staying.size() == 1);
  CHECK(report.staying.front().vm == "old");
  CHECK(report.staying.front().reason == notice::relocation_forbidden);
}

TEST_CASE("relocations: a drain that would lose quorum is rejected unless it is forced") {
  ClusterBuilder builder = three_and_a_backup();
  ClusterState state = builder.build();
  const auto drain = [&](NodeId id, bool force) {
    return deliver(state, n4, NodeCommandEntry{{id, {}}, NodeCommandKind::drain, force, 1})
        .rejection;
  };
  CHECK_FALSE(drain(n1, false));
  CHECK_FALSE(drain(n1, false));  // the command is idempotent
  CHECK(drain(n2, false).value().contains(notice::drain_would_lose_quorum));
  CHECK_FALSE(drain(n2, true));
  CHECK_FALSE(
      deliver(state, n4, NodeCommandEntry{{n1, {}}, NodeCommandKind::undrain, false, 1}).rejection);
  CHECK_FALSE(state.nodes.at(n1).maintenance);
  CHECK(
      deliver(state, n4, NodeCommandEntry{{n1, {}}, NodeCommandKind::undrain, false, 1}).rejection);
}

TEST_CASE("relocations: a VM with automatic failback returns to its original node") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n2"});
  ClusterState state = builder.build();
  VmState& web = state.vms.edit_all().begin()->second;
  web.migration.home = n1;
  CHECK(plan_relocations(state, state.time).relocations.empty());
  state.config.vms["web"].policy.failback = Failback::automatic;
  CHECK(goes_to(plan_relocations(state, state.time), state.vms.begin()->first) == n1);
  web.migration.next = state.time + Duration(1000);
  const RelocationPlan later = plan_relocations(state, state.time);
  CHECK_FALSE(goes_to(later, state.vms.begin()->first));
  CHECK(later.next == web.migration.next);
  state.nodes.at(n1).maintenance = true;
  CHECK(plan_relocations(state, state.time).relocations.empty());
}

TEST_CASE("relocations: automatic failback does not happen in some cases") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n2"}).vm_state("web").migration.home = n1;
  VmPolicy& policy = builder.declaration("web").policy;
  policy.failback = Failback::automatic;
  const ClusterTime now = builder.state().time;
  SECTION("the VM would have to be shut down") {
    policy.migration = MigrationPolicy::restart;
  }
  SECTION("the original node is quarantined") {
    builder.node_state("n1").unclean_exits = {now, now, now};
  }
  SECTION("the VM has failed too often on the original node") {
    builder.vm_state("web").failures.avoid_until[n1] = now + Duration(1000);
  }
  SECTION("the VM is already there") {
    builder.vm_state("web").migration.home = n2;
  }
  CHECK(plan_relocations(builder.state(), now).relocations.empty());
}

TEST_CASE("relocations: an affinity group fails back only to a node that all members accept") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("app", {.on = "n4", .placement = {.affinity = {"db"}, .prefer = {.nodes = {{"n2"}}}}});
  builder.vm("db", {.on = "n4"});
  for (const char* name : {"app", "db"}) {
    builder.vm_state(name).migration.home = n1;
    builder.declaration(name).policy.failback = Failback::automatic;
  }
  const RelocationPlan plan = plan_relocations(builder.state(), builder.state().time);
  CHECK(goes_to(plan, builder.vm_id("app")) == n1);
}

TEST_CASE("relocations: a live migration needs room for the size with which the guest runs") {
  ClusterBuilder builder;
  builder.node("n1").node("n2", {.memory = gib(8)});
  const VmId web = builder.vm("web", {.on = "n1", .memory = gib(16)}).vm_id("web");
  builder.declaration("web").policy.memory = gib(4);
  const ClusterState& state = builder.state();
  CHECK(check_destination(state, web, n2, state.time));
  builder.declaration("web").policy.migration = MigrationPolicy::restart;
  CHECK_FALSE(check_destination(state, web, n2, state.time));
}

TEST_CASE("relocations: a VM that could not start again moves only by live migration") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n1"});
  builder.node_state("n1").maintenance = true;
  builder.vm_state("web").definition.missed["disk/vda"] = {n2, "/san/overlay"};
  const ClusterState& state = builder.state();
  CHECK(goes_to(plan_relocations(state, state.time), builder.vm_id("web")));
  builder.declaration("web").policy.migration = MigrationPolicy::restart;
  CHECK(stays_because(state, plan_relocations(state, state.time), builder.vm_id("web")));
}

TEST_CASE("relocations: a VM on a drained node goes to the requested target unless that is lost") {
  ClusterBuilder builder = three_and_a_backup();
  const VmId web = builder.vm("web", {.on = "n1"}).vm_id("web");
  ClusterState& state = builder.state();
  REQUIRE_FALSE(deliver(state, n1, VmCommandEntry{web, VmCommandKind::migrate, 1, n3}).rejection);
  state.nodes.at(n1).maintenance = true;
  CHECK(goes_to(plan_relocations(state, state.time), web) == n3);
  builder.lose("n3");
  CHECK(goes_to(plan_relocations(state, state.time), web) == n2);
}

TEST_CASE("relocations: only one node of a two-node cluster may be drained") {
  ClusterState state = ClusterBuilder().node("n1").node("n2").build();
  state.view.wait_for_all = true;
  CHECK_FALSE(drain_blocker(state, {n1}));
  CHECK(drain_blocker(state, {n1, n2}) == notice::drain_would_lose_quorum);
}

}  // namespace relocations_test

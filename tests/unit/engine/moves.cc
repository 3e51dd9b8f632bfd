// Who leaves a host alive, and where to; and the two parts of a migration (R24).
#include "clusterd/engine/moves.h"

#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/forecast.h"
#include "clusterd/engine/planner.h"
#include "clusterd/engine/queries.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::gib;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};
constexpr NodeId n4{4};

// Speaks as the present daemon of a node.
Applied say(ClusterState& state, NodeId from, Body body) {
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation = state.view.members.at(from).incarnation;
  message.stamp = state.time + Duration(10);
  message.body = std::move(body);
  return apply(state, {from, message, Digest(1)});
}

ClusterBuilder three_and_a_backup() {
  ClusterBuilder builder;
  builder.node("n1").node("n2").node("n3").backup("n4");
  return builder;
}

std::optional<NodeId> goes_to(const MovePlan& plan, const VmId& vm) {
  for (const Move& move : plan.moves) {
    const auto* chosen = std::get_if<Chosen>(&move.result);
    if (move.vm == vm && chosen != nullptr) return chosen->node;
  }
  return std::nullopt;
}

std::string stays_because(const ClusterState& state, const MovePlan& plan, const VmId& vm) {
  for (const Move& move : plan.moves) {
    const auto* none = std::get_if<NoCandidate>(&move.result);
    if (move.vm == vm && none != nullptr) return sentence(state, *none);
  }
  return "";
}

// A VM on n1 that is on its way to n2; the target has let it in.
struct OnTheWay {
  ClusterState state;
  VmId web;
  OpId op;

  OnTheWay() {
    ClusterBuilder builder = three_and_a_backup();
    builder.vm("web", {.on = "n1"});
    state = builder.build();
    web = state.vms.begin()->first;
    const Host from = vm().holders.begin()->first;
    const Host to{n2, state.view.members.at(n2).boot};
    REQUIRE(say(state, n1, MigrateVm{web, vm().generation, from, to}).refusal.empty());
    op = vm().operation->id;
    REQUIRE(say(state, n2, AdmitVm{op, web}).refusal.empty());
    REQUIRE(vm().operation->admitted);
    REQUIRE(vm().holders.size() == 2);
  }
  VmState& vm() { return state.vms.at(web); }
  void source_says(Outcome outcome, DomainState found) {
    say(state, n1, VmClosed{op, web, outcome, found, "", {}});
  }
  void target_says(Outcome outcome, DomainState found) {
    say(state, n2, VmClosed{op, web, outcome, found, "", {}});
  }
  void n1_dies() {
    Activate activate;
    activate.epoch = state.position.epoch.next();
    activate.members = state.view.members;
    activate.members.erase(n1);
    activate.votes = state.view.votes;
    activate.trusted = true;
    for (const auto& [id, node] : state.nodes) activate.names[id] = node.name;
    say(state, n2, activate);
    say(state, n2, Establish{});
    const Host dead{n1, state.nodes.at(n1).boot};
    REQUIRE(say(state, n2, OrderNode{dead, NodeOrderKind::confirm_dead, false, 1}).refusal.empty());
  }
};

}  // namespace

TEST_CASE("moves: a copy runs on when the source has handed everything over") {
  OnTheWay lab;
  lab.source_says(Outcome::done, DomainState::absent);
  REQUIRE(lab.vm().operation);
  CHECK(lab.vm().operation->kind == VmOpKind::take_over);
  CHECK(lab.vm().operation->executor.node == n2);
  CHECK(lab.vm().holders.size() == 1);
  lab.target_says(Outcome::done, DomainState::running);
  CHECK_FALSE(lab.vm().operation);
  CHECK(active_on(lab.vm())->node == n2);
}

TEST_CASE("moves: a guest that stays where it was has its copy destroyed") {
  OnTheWay lab;
  lab.source_says(Outcome::failed_without_effect, DomainState::running);
  CHECK_FALSE(lab.vm().operation);
  REQUIRE(lab.vm().leftover);
  CHECK(lab.vm().leftover->kind == VmOpKind::discard);
  CHECK(lab.vm().leftover->executor.node == n2);
  lab.target_says(Outcome::done, DomainState::running);
  CHECK(lab.vm().leftover->unknown);
  lab.target_says(Outcome::done, DomainState::absent);
  CHECK_FALSE(lab.vm().leftover);
  CHECK(active_on(lab.vm())->node == n1);
  CHECK(lab.vm().holders.size() == 1);
  CHECK(lab.vm().moving.next > lab.state.time);
}

TEST_CASE("moves: a guest that is gone without having been handed over is not continued") {
  OnTheWay lab;
  lab.source_says(Outcome::failed_without_effect, DomainState::absent);
  CHECK(lab.vm().operation->kind == VmOpKind::discard);
  CHECK(should_run(lab.vm()));
  lab.target_says(Outcome::done, DomainState::absent);
  CHECK(lab.vm().holders.empty());
}

TEST_CASE("moves: the copy of a dead source is not continued, as its disks may be newer") {
  OnTheWay lab;
  lab.n1_dies();
  REQUIRE(lab.vm().operation);
  CHECK(lab.vm().operation->kind == VmOpKind::discard);
  CHECK(lab.vm().operation->executor.node == n2);
  CHECK(lab.vm().next_cause == Cause::host_lost);
}

TEST_CASE("moves: nobody else may start a VM that moves, nor say where it is") {
  OnTheWay lab;
  const Host n3_host{n3, lab.state.view.members.at(n3).boot};
  CHECK_FALSE(say(lab.state, n3, StartVm{lab.web, lab.vm().generation, n3_host}).refusal.empty());
  const Report gone{
      lab.web, lab.vm().generation, DomainState::absent, StopCause::none, false, {}, {}, {}};
  CHECK_FALSE(say(lab.state, n2, gone).refusal.empty());
  CHECK(lab.vm().holders.size() == 2);
}

TEST_CASE("moves: everybody leaves a drained host, workers first, the backup node last") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("a", {.on = "n1", .memory = gib(40)}).vm("b", {.on = "n1", .memory = gib(40)});
  builder.vm("c", {.on = "n1", .memory = gib(40)}).vm("d", {.on = "n1", .memory = gib(40)});
  builder.state().config.cluster.parallel_migrations_per_node = std::nullopt;
  ClusterState state = builder.build();
  CHECK(plan_moves(state, state.time).moves.empty());
  state.nodes.at(n1).maintenance = true;
  const MovePlan plan = plan_moves(state, state.time);
  REQUIRE(plan.moves.size() == 4);
  FlatSet<NodeId> targets;
  for (const Move& move : plan.moves) {
    if (const auto to = goes_to(plan, move.vm)) targets.insert(*to);
  }
  CHECK(targets == FlatSet<NodeId>{n2, n3, n4});
  const auto without = std::count_if(plan.moves.begin(), plan.moves.end(), [](const Move& move) {
    return std::holds_alternative<NoCandidate>(move.result);
  });
  CHECK(without == 1);
}

TEST_CASE("moves: no more at a time than a host may take part in") {
  ClusterBuilder builder = three_and_a_backup();
  for (const char* name : {"a", "b", "c", "d", "e"}) builder.vm(name, {.on = "n1"});
  ClusterState state = builder.build();
  state.nodes.at(n1).maintenance = true;
  const VmPlan plan = plan_vms(state, state.time);
  const auto moves = std::count_if(plan.intents.begin(), plan.intents.end(), [](const Body& body) {
    return std::holds_alternative<MigrateVm>(body);
  });
  CHECK(moves == 2);
  CHECK(plan.moves.size() == 5);
}

TEST_CASE("moves: a guest with its host's own CPU goes only where that is the same") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n1"});
  ClusterState state = builder.build();
  const VmId web = state.vms.begin()->first;
  for (auto& [id, node] : state.nodes) {
    node.facts.cpu_model = id == n1 || id == n3 ? "EPYC-Milan" : "EPYC-Rome";
    node.facts.cpu_features = digest_of(node.facts.cpu_model);
  }
  state.nodes.at(n1).maintenance = true;
  state.config.vms.at("web").domain.cpu.mode = CpuMode::host_passthrough;
  CHECK(goes_to(plan_moves(state, state.time), web) == n3);
  state.nodes.at(n3).maintenance = true;
  const std::string why = stays_because(state, plan_moves(state, state.time), web);
  CHECK(why.find("CPU cannot go on here") != std::string::npos);
  state.config.vms.at("web").domain.cpu.mode = CpuMode::custom;
  CHECK(goes_to(plan_moves(state, state.time), web) == n2);
}

TEST_CASE("moves: who is declared to stay is told, and what-if tells it beforehand") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n1"}).vm("old", {.on = "n1"});
  builder.declaration("old").policy.migration = MigrationPolicy::never;
  const ClusterState state = builder.build();
  const Forecast told = forecast(state, {}, state.time, {n1});
  REQUIRE(told.actions.size() == 1);
  CHECK(told.actions.front().kind == ActionKind::migrate);
  const ForecastReport report = report_forecast(state, told);
  REQUIRE(report.staying.size() == 1);
  CHECK(report.staying.front().vm == "old");
  CHECK(report.staying.front().reason.find("migration: never") != std::string::npos);
}

TEST_CASE("moves: a drain that would leave no quorum is refused, unless forced") {
  ClusterBuilder builder = three_and_a_backup();
  ClusterState state = builder.build();
  const auto drain = [&](NodeId id, bool force) {
    return say(state, n4, OrderNode{{id, {}}, NodeOrderKind::drain, force, 1}).refusal;
  };
  CHECK(drain(n1, false).empty());
  CHECK(drain(n1, false).empty());  // twice is once
  CHECK(drain(n2, false).find("no quorum") != std::string::npos);
  CHECK(drain(n2, true).empty());
  CHECK(say(state, n4, OrderNode{{n1, {}}, NodeOrderKind::resume, false, 1}).refusal.empty());
  CHECK_FALSE(state.nodes.at(n1).maintenance);
  CHECK_FALSE(say(state, n4, OrderNode{{n1, {}}, NodeOrderKind::resume, false, 1}).refusal.empty());
}

TEST_CASE("moves: a VM returns to the host that it had to leave, if it is declared to") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n2"});
  ClusterState state = builder.build();
  VmState& web = state.vms.begin()->second;
  web.moving.home = n1;
  CHECK(plan_moves(state, state.time).moves.empty());
  state.config.vms.at("web").policy.failback = Failback::automatic;
  CHECK(goes_to(plan_moves(state, state.time), state.vms.begin()->first) == n1);
  web.moving.next = state.time + Duration(1000);
  const MovePlan later = plan_moves(state, state.time);
  CHECK_FALSE(goes_to(later, state.vms.begin()->first));
  CHECK(later.next == web.moving.next);
  state.nodes.at(n1).maintenance = true;
  CHECK(plan_moves(state, state.time).moves.empty());
}

TEST_CASE("moves: a VM that is declared to return stays") {
  ClusterBuilder builder = three_and_a_backup();
  builder.vm("web", {.on = "n2"}).vm_state("web").moving.home = n1;
  VmPolicy& policy = builder.declaration("web").policy;
  policy.failback = Failback::automatic;
  const ClusterTime now = builder.state().time;
  SECTION("if it would have to be shut down") { policy.migration = MigrationPolicy::restart; }
  SECTION("while its host is in quarantine") {
    builder.node_state("n1").unclean_exits = {now, now, now};
  }
  SECTION("if it is there already") { builder.vm_state("web").moving.home = n2; }
  CHECK(plan_moves(builder.state(), now).moves.empty());
}

TEST_CASE("moves: who leaves a drained host goes where he was ordered to, unless that is lost") {
  ClusterBuilder builder = three_and_a_backup();
  const VmId web = builder.vm("web", {.on = "n1"}).vm_id("web");
  ClusterState& state = builder.state();
  REQUIRE(say(state, n1, OrderVm{web, VmOrderKind::migrate, 1, n3}).refusal.empty());
  state.nodes.at(n1).maintenance = true;
  CHECK(goes_to(plan_moves(state, state.time), web) == n3);
  builder.lose("n3");
  CHECK(goes_to(plan_moves(state, state.time), web) == n2);
}

TEST_CASE("moves: of a pair one host may be drained, not both") {
  ClusterState state = ClusterBuilder().node("n1").node("n2").build();
  state.view.wait_for_all = true;
  CHECK(drain_brake(state, {n1}).empty());
  CHECK(drain_brake(state, {n1, n2}).find("no quorum") != std::string::npos);
}

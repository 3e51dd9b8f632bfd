#include "clusterd/engine/balance.h"

#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/report.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::gib;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr Duration kHold{60000};

// Four VMs on n1, two of which had better be on n2.
ClusterBuilder uneven() {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3");
  for (const char* name : {"a", "b", "c", "d"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});
  cluster.settings([](ClusterSettings& s) { s.balance = {BalanceMode::automatic, kHold}; });
  return cluster;
}

std::string brake(const ClusterBuilder& cluster) {
  const ClusterState state = cluster.build();
  return balance_brake(state, state.time).reason;
}

// The name of the VM that moves next.
std::string next(const ClusterBuilder& cluster) {
  const ClusterState state = cluster.build();
  const auto move = next_balance_move(state, state.time);
  return move ? state.vms.at(move->vm).name : "";
}

void happened(ClusterState& state, EventKind kind, std::optional<Cause> cause = {}) {
  HistoryEvent event;
  event.at = state.time;
  event.kind = kind;
  event.cause = cause;
  state.history[state.next_event++] = event;
}

std::string say(ClusterState& state, NodeId from, Body body) {
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation = state.view.members.at(from).incarnation;
  message.stamp = state.time;
  message.body = std::move(body);
  return apply(state, {from, message, Digest(1)}).refusal;
}

}  // namespace

TEST_CASE("balance: only where it is declared, and only while nothing else goes on") {
  ClusterBuilder cluster = uneven();
  REQUIRE(brake(cluster).empty());
  SECTION("not declared") {
    cluster.settings([](ClusterSettings& s) { s.balance = {}; });
  }
  SECTION("disarmed") {
    cluster.state().armed = false;
  }
  SECTION("a host is lost") {
    cluster.lose("n3");
  }
  SECTION("a host is drained") {
    cluster.node_state("n3").maintenance = true;
  }
  SECTION("a host joins") {
    cluster.state().view.members.at(n2).inventory_done = false;
  }
  SECTION("a host is in quarantine") {
    const ClusterTime now = cluster.state().time;
    cluster.node_state("n3").unclean_exits = {now, now, now};
  }
  SECTION("a VM is being stopped") {
    cluster.vm_state("d").operation.emplace();
  }
  SECTION("a copy is to be destroyed") {
    cluster.vm_state("d").leftover.emplace();
  }
  SECTION("a VM is to move") {
    cluster.vm_state("d").moving.ordered = true;
  }
  SECTION("a failover is not over") {
    cluster.state().failovers[1].done = false;
  }
  CHECK_FALSE(brake(cluster).empty());
}

TEST_CASE("balance: what changes the cluster puts it off by the hold, its own moves do not") {
  ClusterState state = uneven().build();
  const ClusterTime begin = state.time;
  happened(state, EventKind::node_joined);
  CHECK(balance_brake(state, begin).next == begin + kHold);
  CHECK_FALSE(balance_brake(state, begin + (kHold - Duration(1))).reason.empty());
  CHECK(balance_brake(state, begin + kHold).reason.empty());

  state.time = begin + kHold;
  happened(state, EventKind::vm_moving, Cause::balance);
  happened(state, EventKind::vm_running);
  happened(state, EventKind::vm_moved);
  CHECK(balance_brake(state, state.time).reason.empty());
  happened(state, EventKind::vm_moving, Cause::failback);
  CHECK(balance_brake(state, state.time).next == state.time + kHold);
}

TEST_CASE("balance: who was moved lately rests, and who is to return is left alone") {
  ClusterBuilder cluster = uneven();
  CHECK(next(cluster) == "a");
  Moving& moving = cluster.vm_state("a").moving;
  SECTION("moved lately") {
    moving.rests_until = cluster.state().time + Duration(1);
    CHECK(next(cluster) == "b");
    moving.rests_until = cluster.state().time;
    CHECK(next(cluster) == "a");
  }
  SECTION("it had to leave a host") {
    moving.home = cluster.node_id("n3");
    CHECK(next(cluster) == "a");
    cluster.declaration("a").policy.failback = Failback::automatic;
    CHECK(next(cluster).empty());  // it returns first
    cluster.prove_dead("n3");
    CHECK(next(cluster) == "b");
  }
}

TEST_CASE("balance: apply lets one VM move at a time, and none that rests") {
  ClusterState state = uneven().build();
  const auto first = next_balance_move(state, state.time);
  REQUIRE(first);
  MigrateVm second = *first;
  second.vm = std::next(state.vms.begin())->first;
  REQUIRE(second.vm != first->vm);
  REQUIRE(say(state, n1, *first).empty());
  CHECK(state.vms.at(first->vm).moving.rests_until == state.time + kHold * kHoldsOfRest);
  CHECK(say(state, n1, second) == "a is being started, stopped or moved");
  second.cause = Cause::move_order;  // an operator may
  CHECK(say(state, n1, second).empty());

  ClusterState rested = uneven().build();
  rested.vms.at(first->vm).moving.rests_until = rested.time + Duration(1);
  CHECK(say(rested, n1, *first) == "it was moved lately");
  LocalView local;
  local.active = true;
  CHECK(explain_vm(rested, local, "a", rested.time)->why ==
        std::vector<std::string>{"balancing leaves it where it is for now: it was moved lately"});
}

TEST_CASE("balance: where an operator has moved a VM, it rests") {
  ClusterState state = uneven().build();
  const VmId id = state.vms.begin()->first;
  OrderVm order;
  order.vm = id;
  order.order = VmOrderKind::migrate;
  order.to = n2;
  REQUIRE(say(state, n1, order).empty());
  CHECK(state.vms.at(id).moving.rests_until == state.time + kHold * kHoldsOfRest);
  order.order = VmOrderKind::stay;  // he has said where it is to be all the same
  REQUIRE(say(state, n1, order).empty());
  CHECK(state.vms.at(id).moving.rests_until > state.time);
}

TEST_CASE("balance: nobody moves while a VM waits to start") {
  ClusterBuilder cluster = uneven();
  cluster.vm("late").vm_state("late").failures.next_try = cluster.state().time + kHold;
  CHECK(next(cluster).empty());
}

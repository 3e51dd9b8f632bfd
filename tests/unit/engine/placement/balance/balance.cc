#include "clusterd/engine/placement/balance/balance.h"

#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/reserve.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace balance_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::gib;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr Duration kWindow{60000};

// n1 runs four VMs, and the other nodes are empty.
ClusterBuilder uneven() {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3");
  for (const char* name : {"a", "b", "c", "d"}) cluster.vm(name, {.on = "n1", .memory = gib(8)});
  cluster.settings([](ClusterSettings& s) { s.balance = {BalanceMode::automatic, kWindow}; });
  return cluster;
}

std::optional<Notice> blocker(const ClusterBuilder& cluster) {
  const ClusterState state = cluster.build();
  return balance_blocker(state, state.time).reason;
}

// Returns the name of the next VM to migrate, or an empty string.
std::string next(const ClusterBuilder& cluster) {
  const ClusterState state = cluster.build();
  const auto move = next_balance_migration(state, state.time);
  return move ? state.vms.at(move->vm).name : "";
}

void happened(ClusterState& state, EventKind kind, std::optional<Cause> cause = {}) {
  HistoryEvent event;
  event.at = state.time;
  event.kind = kind;
  event.cause = cause;
  state.history[state.next_event++] = event;
}

std::optional<Notice> deliver(ClusterState& state, NodeId from, Body body) {
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation = state.view.voters.at(from).incarnation;
  message.stamp = state.time;
  message.body = prepare_proposal(state, std::move(body), message.stamp);
  return apply(state, {from, message, Digest(1)}).rejection;
}

}  // namespace

TEST_CASE("balance: it runs only if it is enabled and the cluster is idle") {
  ClusterBuilder cluster = uneven();
  REQUIRE_FALSE(blocker(cluster));
  SECTION("the mode is manual") {
    cluster.settings([](ClusterSettings& s) { s.balance = {}; });
  }
  SECTION("the cluster is disarmed") {
    cluster.state().disarm = Disarm{};
  }
  SECTION("a node is lost") {
    cluster.lose("n3");
  }
  SECTION("a node is drained") {
    cluster.node_state("n3").maintenance = true;
  }
  SECTION("a node is joining") {
    cluster.state().view.voters.at(n2).inventory_done = false;
  }
  SECTION("a node is quarantined") {
    const ClusterTime now = cluster.state().time;
    cluster.node_state("n3").unclean_exits = {now, now, now};
  }
  SECTION("a VM is being stopped") {
    cluster.vm_state("d").operation.emplace();
  }
  SECTION("a stale migration target awaits cleanup") {
    cluster.vm_state("d").stale_target.emplace();
  }
  SECTION("a migration is requested") {
    cluster.vm_state("d").migration.requested.emplace();
  }
  SECTION("a failover is in progress") {
    cluster.state().failovers[1].done = false;
  }
  CHECK(blocker(cluster));
}

TEST_CASE("balance: any change except its own migrations restarts the stabilization window") {
  ClusterState state = uneven().build();
  const ClusterTime begin = state.time;
  happened(state, EventKind::node_joined);
  CHECK(balance_blocker(state, begin).next == begin + kWindow);
  CHECK(balance_blocker(state, begin + (kWindow - Duration(1))).reason ==
        notice::balance_not_stable);
  CHECK_FALSE(balance_blocker(state, begin + kWindow).reason);

  state.time = begin + kWindow;
  happened(state, EventKind::migration_started, Cause::balance);
  happened(state, EventKind::vm_running);
  happened(state, EventKind::migration_completed);
  CHECK_FALSE(balance_blocker(state, state.time).reason);
  happened(state, EventKind::migration_started, Cause::failback);
  CHECK(balance_blocker(state, state.time).next == state.time + kWindow);
}

TEST_CASE("balance: frequent tests of a plan do not postpone balancing") {
  ClusterState state = uneven().build();
  happened(state, EventKind::site);
  state.feature_level = 4;
  CHECK_FALSE(balance_blocker(state, state.time).reason);
  state.feature_level = 3;  // a daemon of that level would reject the migration
  CHECK(balance_blocker(state, state.time).reason == notice::balance_not_stable);
}

TEST_CASE("balance: VMs in cooldown or due for failback are skipped") {
  ClusterBuilder cluster = uneven();
  CHECK(next(cluster) == "a");
  MigrationState& moving = cluster.vm_state("a").migration;
  SECTION("the VM is in cooldown") {
    moving.cooldown_until = cluster.state().time + Duration(1);
    CHECK(next(cluster) == "b");
    moving.cooldown_until = cluster.state().time;
    CHECK(next(cluster) == "a");
  }
  SECTION("the VM had to leave a node") {
    moving.home = cluster.node_id("n3");
    CHECK(next(cluster) == "a");
    cluster.declaration("a").policy.failback = Failback::automatic;
    CHECK(next(cluster).empty());  // the failback comes first
    cluster.record_death("n3");
    CHECK(next(cluster) == "b");
  }
}

TEST_CASE("balance: apply accepts one migration at a time, and none for a VM in cooldown") {
  ClusterState state = uneven().build();
  const auto first = next_balance_migration(state, state.time);
  REQUIRE(first);
  MigrateVm second = *first;
  second.vm = std::next(state.vms.begin())->first;
  REQUIRE(second.vm != first->vm);
  REQUIRE_FALSE(deliver(state, n1, *first));
  CHECK(state.vms.at(first->vm).migration.cooldown_until ==
        state.time + kWindow * kCooldownWindows);
  CHECK(deliver(state, n1, second) == notice::balance_vm_busy("a"));
  second.cause = Cause::migrate_command;  // an operator's request is not limited
  CHECK_FALSE(deliver(state, n1, second));

  ClusterState cooling = uneven().build();
  cooling.vms.at(first->vm).migration.cooldown_until = cooling.time + Duration(1);
  CHECK(deliver(cooling, n1, *first) == notice::balance_cooldown);
  LocalView local;
  local.active = true;
  const std::vector<Notice> reasons = explain_vm(cooling, local, "a", cooling.time)->reasons;
  REQUIRE(reasons.size() == 1);
  CHECK(reasons.front().contains(notice::balance_cooldown));
}

TEST_CASE("balance: an operator's migration starts the cooldown") {
  ClusterState state = uneven().build();
  const VmId id = state.vms.begin()->first;
  VmCommandEntry order;
  order.vm = id;
  order.kind = VmCommandKind::migrate;
  order.to = n2;
  REQUIRE_FALSE(deliver(state, n1, order));
  CHECK(state.vms.at(id).migration.cooldown_until == state.time + kWindow * kCooldownWindows);
  order.kind = VmCommandKind::migrate_cancel;  // cancelling also expresses where the VM should be
  REQUIRE_FALSE(deliver(state, n1, order));
  CHECK(state.vms.at(id).migration.cooldown_until > state.time);
}

TEST_CASE("balance: no VM migrates while another one waits to start") {
  ClusterBuilder cluster = uneven();
  cluster.vm("late").vm_state("late").failures.next_try = cluster.state().time + kWindow;
  CHECK(next(cluster).empty());
}

}  // namespace balance_test

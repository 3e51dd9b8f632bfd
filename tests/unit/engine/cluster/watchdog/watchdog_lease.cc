#include "clusterd/engine/cluster/watchdog/watchdog_lease.h"

#include "tests/support/component_bench.h"

namespace watchdog_lease_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// The lease is 20 s, and the watchdog is open and logged as armed.
struct LeaseBench : ComponentBench {
  WatchdogLease watchdog{now()};

  LeaseBench() {
    cluster.state().config.cluster.on_quorum_loss = OnQuorumLoss::self_fence;
    watchdog.on(*this, WatchdogChanged{true, now() + 20s, 20s, 5s, "iTCO_wdt"});
    watchdog.reconcile(*this);
    REQUIRE(log_report().armed);
    next_step(2s);  // the next ping is due
  }
  // Confirms the request of the current step, and returns it.
  ConfigureRenewer confirm_request() {
    const ConfigureRenewer request = only<ConfigureRenewer>();
    REQUIRE(watchdog.on(RenewerReported{request.serial}));
    next_step();
    return request;
  }
  WatchdogStatus log_report() {
    const ReportWatchdog report = only<ReportWatchdog>();
    proposal_delivered(report);
    return cluster.node_state("n1").watchdog.emplace(report.status);
  }
  void acknowledge(const Ping& ping) {
    Ping reply{cluster.host("n2").boot, 1};
    reply.received[n1] = {ping.boot, ping.sent};
    watchdog.on(*this, n2, reply);
  }
};

}  // namespace

TEST_CASE_METHOD(LeaseBench, "watchdog lease: a renewal counts from when the ping was sent (R20)") {
  const Instant sent = now();
  watchdog.reconcile(*this);
  CHECK(none<RenewWatchdog>());
  const Ping ping = only<Ping>();
  next_step(5s);
  acknowledge(ping);
  watchdog.renew(*this);
  CHECK(only<RenewWatchdog>().until == sent + 20s);
  CHECK_FALSE(watchdog.is_expired(sent + 20s - 1ms));
  CHECK(watchdog.is_expired(sent + 20s));
}

TEST_CASE_METHOD(LeaseBench,
                 "watchdog lease: a longer lease is used only when all members know it") {
  cluster.state().config.cluster.watchdog.lease = 60s;
  all_applied = false;
  watchdog.reconcile(*this);
  CHECK(log_report().lease == 60s);
  acknowledge(only<Ping>());
  watchdog.reconcile(*this);
  CHECK(only<RenewWatchdog>().lease == 20s);
  next_step();
  all_applied = true;
  watchdog.reconcile(*this);
  CHECK(only<RenewWatchdog>().lease == 60s);
}

TEST_CASE_METHOD(LeaseBench,
                 "watchdog lease: the device is closed only after the report is durable") {
  is_stopping = true;
  watchdog.reconcile(*this);
  CHECK_FALSE(log_report().armed);
  all_durable = false;
  watchdog.reconcile(*this);
  CHECK(none<CloseWatchdog>());
  all_durable = true;
  watchdog.reconcile(*this);
  CHECK(all<CloseWatchdog>().size() == 1);
}

TEST_CASE_METHOD(LeaseBench, "watchdog lease: a death needs the full wait and a stable majority") {
  NodeState& lost = cluster.lose("n3").node_state("n3");
  lost.watchdog = WatchdogStatus{lost.boot, true, 20s, 5s, 3};
  next_step(watchdog_expiry_wait(state(), *lost.watchdog) - 2s - 1ms);
  watchdog.reconcile(*this);
  CHECK(none<WatchdogExpired>());
  next_step(1ms);
  watchdog.reconcile(*this);
  CHECK(none<WatchdogExpired>());
  CHECK(confirm_request().refused.contains(n3));
  watchdog.reconcile(*this);
  CHECK_FALSE(only<WatchdogExpired>().agreed);

  next_step();
  lost.loss->watchdog_expired_on = {n1};
  watchdog.reconcile(*this);
  lost.loss->watchdog_expired_on = {n1, n2};
  all_applied = false;
  watchdog.reconcile(*this);
  CHECK(none<WatchdogExpired>());
  all_applied = true;
  watchdog.reconcile(*this);
  CHECK(only<WatchdogExpired>().agreed);
}

TEST_CASE_METHOD(LeaseBench, "watchdog lease: a node stays refused after its expiry was reported") {
  NodeState& lost = cluster.lose("n3").node_state("n3");
  lost.watchdog = WatchdogStatus{lost.boot, true, 20s, 5s, 3};
  next_step(1min);
  watchdog.reconcile(*this);
  confirm_request();
  watchdog.reconcile(*this);
  REQUIRE_FALSE(none<WatchdogExpired>());
  next_step();
  membership.quorum.quorate = false;
  watchdog.reconcile(*this);
  CHECK(none<ConfigureRenewer>());
  watchdog.on_view_change(*this);
  watchdog.reconcile(*this);
  CHECK(confirm_request().refused.empty());

  lost.loss->watchdog_expired_on = {n1};
  WatchdogLease restarted(now());
  restarted.reconcile(*this);
  CHECK(only<ConfigureRenewer>().refused.contains(n3));
}

TEST_CASE_METHOD(LeaseBench,
                 "watchdog lease: a new cluster size is reported after the renewer has it") {
  membership.quorum.votes[NodeId(9)] = 1;
  watchdog.reconcile(*this);
  CHECK(none<ReportWatchdog>());
  const std::uint32_t nodes = confirm_request().nodes;
  watchdog.reconcile(*this);
  CHECK(log_report().nodes == nodes);
}

TEST_CASE_METHOD(LeaseBench,
                 "watchdog lease: a smaller cluster size applies only once it is logged") {
  cluster.node_state("n1").watchdog->nodes = 5;
  watchdog.reconcile(*this);
  CHECK(only<ConfigureRenewer>().nodes == 5);
  acknowledge(only<Ping>());
  watchdog.reconcile(*this);
  CHECK(none<RenewWatchdog>());
}

TEST_CASE_METHOD(LeaseBench, "watchdog lease: the renewer can be turned off") {
  watchdog.reconcile(*this);
  CHECK(confirm_request().interval == 2s);
  cluster.state().config.cluster.watchdog.renew_outside_ring = false;
  watchdog.reconcile(*this);
  CHECK(confirm_request().interval == 0s);
  // A node that has missed the change still depends on the renewers.
  NodeState& lost = cluster.lose("n3").node_state("n3");
  lost.watchdog = WatchdogStatus{.boot = lost.boot, .armed = true, .lease = 20s, .paths = {true}};
  watchdog.reconcile(*this);
  CHECK(confirm_request().interval == 2s);
}

TEST_CASE_METHOD(LeaseBench, "watchdog lease: it is not renewed after an exit for a fence") {
  emit(Exit{});
  watchdog.stop_renewing(*this, 0);
  CHECK_FALSE(std::get<ConfigureRenewer>(effects().front()).renews);
}

}  // namespace watchdog_lease_test

// Power operations, the watchdog and the local cleanup, tested with three complete controllers.
#include "clusterd/notices/watchdog.h"
#include "tests/unit/engine/controller/bench.h"

namespace fencing_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

ClusterBuilder with_bmc() {
  ClusterBuilder cluster = three_nodes();
  cluster.state().config.fence_devices["bmc"].agent = "fence_dummy";
  cluster.node_declaration("n3").fencing = {{"bmc"}};
  return cluster;
}

// n3 has a fence device, which has reported "on".
struct Fenceable : ControllerBench {
  Fenceable() : ControllerBench(with_bmc()) {
    for (int turn = 0; turn < 3 && power(); ++turn) reply_status(power()->executor.node, Power::on);
    REQUIRE_FALSE(power());
    for (auto& [id, node] : nodes) node.effects.clear();
  }
  const std::optional<PowerOperation>& power() { return state().nodes.at(n3).power; }
  void reply_status(NodeId id, Power what) {
    const OpId op = last<DispatchPower>(id).op;
    post(id, PowerOperationEnded{op, n3, Outcome::done, {{"bmc", what}}, {"bmc"}});
  }
};

ClusterBuilder with_watchdogs(bool allow_unsafe = false) {
  return three_nodes().settings([&](ClusterSettings& settings) {
    settings.on_quorum_loss = OnQuorumLoss::self_fence;
    settings.watchdog.allow_unsafe = allow_unsafe;
  });
}

// n2 was confirmed dead, has rejoined the group, and has begun to destroy web.
struct FencedButAlive : ControllerBench {
  FencedButAlive() : ControllerBench(with_watchdogs()) {
    form({n1, n3});
    request(NodeCommand{"n2", NodeCommandKind::confirm_dead, true});
    form({n1, n2, n3});
    REQUIRE(count<DispatchStop>(n2) == 1);
  }
};

}  // namespace

TEST_CASE_METHOD(Fenceable,
                 "controller: a node without quorum returns operations that it has not begun") {
  const bool begun = GENERATE(true, false);
  nodes[n2].busy = !begun;
  multicast(n1, OperatePower{PowerOpKind::power_status, host(n3), n2});
  const OpId op = power().value().id;
  nodes[n2].busy = false;
  post(n2, QuorumChanged{quorum(false)});
  CHECK(count<DispatchPower>(n2) == (begun ? 1 : 0));
  CHECK((power() && power()->id == op) == begun);
  if (!begun) CHECK(last<PowerOperationResult>(n2).outcome == Outcome::failed_without_effect);
}

TEST_CASE_METHOD(Fenceable, "controller: a fence that an operator requested runs while disarmed") {
  request(ClusterCommand{ClusterCommandKind::disarm});
  REQUIRE(request(NodeCommand{"n3", NodeCommandKind::fence, true}).code == ReplyCode::done);
  REQUIRE(power());
  CHECK(last<DispatchPower>(power()->executor.node).kind == PowerOpKind::fence);
}

TEST_CASE_METHOD(Fenceable, "controller: the power pre-check needs devices that report off") {
  post(n1, PeersSilent{{n3}});
  const bool reports_off = GENERATE(true, false);
  for (int query = 0; query < 2; ++query) {
    PowerOperationEnded ended{last<DispatchPower>(n1).op, n3, Outcome::done, {}, {"bmc"}};
    if (reports_off) ended.statuses["bmc"] = Power::off;
    post(n1, ended);
    wait(1s);
  }
  form({n1, n2});
  CHECK(count<FoundOff>(n1) == (reports_off ? 1 : 0));
}

TEST_CASE_METHOD(Fenceable,
                 "controller: the power pre-check stops querying a device that was removed") {
  post(n1, PeersSilent{{n3}});
  reply_status(n1, Power::unknown);
  ApplyConfiguration change;
  change.upsert.nodes["n3"] = {};
  change.confirmed_removals = {"nodes.n3.fencing"};
  apply(change);
  wait(2s);
  CHECK(count<DispatchPower>(n1) == 1);
}

TEST_CASE("controller: an undeclared member gets no power pre-check") {
  ClusterBuilder cluster = with_bmc();
  cluster.state().config.nodes.erase("n3");
  ControllerBench bench(cluster);
  bench.post(n1, PeersSilent{{n3}});
  CHECK(bench.count<DispatchPower>(n1) == 0);
}

TEST_CASE("controller: a watchdog is armed only if it is reliable and safe") {
  const bool allowed = GENERATE(true, false);
  ControllerBench bench(with_watchdogs(allowed));
  const auto& reported = bench.state().nodes.at(n2).watchdog;
  WatchdogChanged watchdog{true, bench.now + 20s, 20s, 5s, "softdog"};
  SECTION("the device is unsafe") {
    watchdog.unsafe = "it is software";
    bench.post(n2, watchdog);
    CHECK(reported->armed == allowed);
  }
  SECTION("the ring is slower than the lease") {
    watchdog.ring = 30s;
    bench.post(n2, watchdog);
    CHECK_FALSE(reported->armed);
    CHECK(reported->problem == notice::watchdog_lease_too_short);
  }
  SECTION("there are two nodes") {
    bench.group = {n1, n2};
    const QuorumFacts pair{true, {{n1, 1}, {n2, 1}}, {{n1, "n1"}, {n2, "n2"}}};
    for (const NodeId id : bench.group) {
      bench.step(id, ViewChanged{{{n1, 1}, {n2, 1}}, bench.group, pair});
    }
    bench.post(n2, watchdog);
    CHECK_FALSE(reported->armed);
    CHECK(reported->problem == notice::watchdog_needs_three_nodes);
  }
}

TEST_CASE("controller: every change of a watchdog is reported") {
  ControllerBench bench(with_watchdogs(true));
  const auto& reported = bench.state().nodes.at(n2).watchdog;
  WatchdogChanged watchdog{true, bench.now + 20s, 20s, 5s, "iTCO_wdt"};
  bench.post(n2, watchdog);
  for (std::string* part : {&watchdog.device, &watchdog.unsafe, &watchdog.last_reset}) {
    *part = "other";
    bench.post(n2, watchdog);
    CHECK(reported->device + reported->unsafe + reported->last_reset ==
          watchdog.device + watchdog.unsafe + watchdog.last_reset);
  }
  QuorumFacts four = bench.quorum(true);
  four.votes[NodeId(4)] = 1;
  bench.post(n2, QuorumChanged{four});
  CHECK(reported->nodes == 3);  // the renewer may still use the old size
  bench.post(n2, RenewerReported{bench.last<ConfigureRenewer>(n2).serial});
  CHECK(reported->nodes == 4);

  // A watchdog that is being closed is not armed, even if it is needed again.
  bench.request(ClusterCommand{ClusterCommandKind::disarm});
  REQUIRE(bench.count<CloseWatchdog>(n2) == 1);
  bench.request(ClusterCommand{ClusterCommandKind::arm});
  CHECK_FALSE(reported->armed);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a watchdog is reported even if it is not configured") {
  SECTION("it is open, and the daemon closes it") {
    post(n2, WatchdogChanged{true, now + 20s, 20s, 5s});
    CHECK(count<CloseWatchdog>(n2) == 1);
  }
  SECTION("it has reset its host") {
    post(n2, WatchdogChanged{.last_reset = "yesterday"});
  }
  CHECK(state().nodes.at(n2).watchdog);
}

TEST_CASE_METHOD(FencedButAlive,
                 "controller: pings of a boot confirmed dead are not acknowledged (R20)") {
  const std::uint64_t before = last<Ping>(n1).received[n2].sent;
  wait(10s);
  REQUIRE(last<Ping>(n2).sent > before);
  CHECK(last<Ping>(n1).received[n2].sent == before);
}

TEST_CASE_METHOD(FencedButAlive,
                 "controller: the local cleanup ends only when its own queries find no VM (R21)") {
  SECTION("without interruption") {}
  SECTION("from a checkpoint") {
    nodes[n2].controller = Controller::restore(at(n2).checkpoint());
  }
  for (const VmId& vm : {kWeb, kUndeclared}) {
    post(n2, VmOperationEnded{{Epoch(1), LogIndex(1)}, vm, Outcome::done});
    post(n2, DomainQueried{vm, 1, DomainObservation{vm}});
  }
  finish<DispatchStop>(n2, Outcome::unknown, DomainState::running);
  CHECK(count<DispatchStop>(n2) == 1);
  wait(1s);
  CHECK(count<DispatchStop>(n2) == 2);
  CHECK(count<Exit>(n2) == 0);
  finish<DispatchStop>(n2, Outcome::done, DomainState::absent);
  CHECK(last<Exit>(n2).renew_boot);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: the local cleanup waits for a committed confirmation") {
  ClusterState disk = state();
  disk.nodes.at(n2).dead[host(n2).boot].epoch = disk.position.epoch = Epoch(9);
  start(n1, disk);
  start(n3, disk);
  nodes[n3].busy = true;  // it acknowledges nothing
  form({n1, n2, n3});
  REQUIRE(at(n1).local_view().coordinator);
  CHECK(count<DispatchStop>(n2) == 0);
  nodes[n3].busy = false;
  settle();
  CHECK(count<DispatchStop>(n2) == 1);
}

}  // namespace fencing_test

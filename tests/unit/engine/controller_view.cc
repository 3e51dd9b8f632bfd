// A controller among the others: whom it hears, its quorum, its watchdog, and its own death.
#include "tests/unit/engine/controller_bench.h"

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;
using Catch::Contains;

namespace {

ClusterBuilder with_bmc() {
  ClusterBuilder cluster = three_hosts();
  cluster.state().config.fence_devices["bmc"].agent = "fence_dummy";
  cluster.node_declaration("n3").fencing = {{"bmc"}};
  return cluster;
}

// n3 has a fence device, which has said on.
struct Fenceable : ControllerBench {
  Fenceable() : ControllerBench(with_bmc()) {
    for (int turn = 0; turn < 3 && power(); ++turn) reads(power()->executor.node, Power::on);
    REQUIRE_FALSE(power());
    for (auto& [id, node] : nodes) node.effects.clear();
  }
  const std::optional<PowerOperation>& power() { return state().nodes.at(n3).power; }
  void reads(NodeId id, Power what) {
    const OpId op = last<DispatchPower>(id).op;
    tell(id, PowerOperationEnded{op, n3, Outcome::done, {{"bmc", what}}, {"bmc"}});
  }
};

ClusterBuilder with_watchdogs(bool allow_unsafe = false) {
  return three_hosts().settings([&](ClusterSettings& settings) {
    settings.on_quorum_loss = OnQuorumLoss::self_fence;
    settings.watchdog.allow_unsafe = allow_unsafe;
  });
}

// n2 was called dead, is back, and has begun to destroy web.
struct Condemned : ControllerBench {
  Condemned() : ControllerBench(with_watchdogs()) {
    form({n1, n3});
    ask(NodeCommand{"n2", NodeOrderKind::confirm_dead, true});
    form({n1, n2, n3});
    REQUIRE(count<DispatchStop>(n2) == 1);
  }
};

}  // namespace

TEST_CASE_METHOD(ControllerBench, "controller: nothing of the group counts before a view") {
  start(n3, state(n3));
  tell(n3, QuorumChanged{quorum(true)});
  say(n1, Advance{});
  CHECK_FALSE(at(n3).local_view().quorate);
  CHECK(state(n3).position.index < state().position.index);
}

TEST_CASE_METHOD(ControllerBench, "controller: an earlier daemon acknowledges for nobody") {
  nodes[n3].busy = true;
  const ControlReply& reply = ask(VmCommand{"web", VmOrderKind::disable});
  const Position here = state().position;
  const Ack ack{here.index, here.index};
  tell(n1, Delivered{{n3, 1}, {here.epoch, Incarnation(1), state().time, ack}});
  CHECK(reply.more);
  say(n3, ack);
  CHECK_FALSE(reply.more);
}

TEST_CASE_METHOD(ControllerBench, "controller: reports share one Ack, an order has one at once") {
  wait(5s);
  const std::size_t before = count<Ack>(n3);
  becomes(n2, DomainState::crashed);
  becomes(n2, DomainState::running);
  CHECK(count<Ack>(n3) == before);
  wait(5s);
  CHECK(count<Ack>(n3) == before + 1);
  CHECK(last<Ack>(n3).applied == state().position.index);
  CHECK_FALSE(ask(VmCommand{"web", VmOrderKind::disable}).more);
  CHECK(count<Ack>(n3) == before + 2);
}

TEST_CASE_METHOD(ControllerBench, "controller: new VMs are listed, or looked for if that fails") {
  ApplyConfiguration change;
  for (const std::uint32_t number : {7U, 8U}) {
    VmDeclaration& vm = change.upsert.vms["vm" + std::to_string(number)];
    vm = state().config.vms.at("web");
    vm.domain.uuid = VmId{numbered_uuid(3, number)};
  }
  nodes[n3].effects.clear();
  nodes[n3].blind = true;
  apply(change);
  CHECK(count<LookUp>(n3) == 0);
  nodes[n3].blind = false;
  tell(n3, DomainsListed{last<ListDomains>(n3).look, false, {}, {}});
  CHECK(count<ListDomains>(n3) == 1);
  for (const auto& [id, vm] : state().vms) CHECK(vm.awaiting.empty());
}

TEST_CASE_METHOD(ControllerBench, "controller: a host of another cluster is left out") {
  ClusterState other = state(n3);
  other.cluster.uuid = numbered_uuid(1, 2);
  start(n3, other);
  form({n1, n2, n3});
  wait(5s);
  CHECK(at(n1).local_view().active);
  CHECK(state().view.members.at(n3).boot == BootId{});
  wait(600s);
  CHECK(state(n3) == other);
  CHECK_FALSE(at(n3).local_view().active);
  CHECK_THAT(at(n3).local_view().waiting, Contains("belong to another cluster"));
}

TEST_CASE_METHOD(ControllerBench, "controller: of two founders on one node the first has his way") {
  for (const NodeId id : group) start(id, ClusterState{});
  form({n1, n2, n3});
  step(n1, ClientRequest{ClientId(1), InitCluster{"a"}, "root"});
  tell(n1, ClientRequest{ClientId(2), InitCluster{"b"}, "root"});
  CHECK(replies.at(ClientId(1)).code == ReplyCode::done);
  CHECK(replies.at(ClientId(2)).code == ReplyCode::refused);
  CHECK(state().name == "a");
}

TEST_CASE_METHOD(ControllerBench, "controller: a joiner takes no state of another cluster") {
  form({n1, n2});
  nodes[n1].busy = true;  // the coordinator, which would send its own
  form({n1, n2, n3});
  wait(1s);
  tell(n3, Delivered{{n1, 1}, {state().position.epoch, Incarnation(1), {}, Mark{7}}});
  ClusterState other = state();
  other.cluster.uuid = numbered_uuid(1, 2);
  tell(n3, SnapshotArrived{7, other});
  CHECK(state(n3).cluster == first.cluster);
  CHECK_THAT(at(n3).local_view().waiting, Contains("does not take the state of another one"));
}

TEST_CASE_METHOD(ControllerBench, "controller: a Hello that is out of date makes nobody synced") {
  const bool same_daemon = GENERATE(true, false);
  form({n1, n2});
  for (auto& [id, node] : nodes) node.busy = true;
  form({n1, n2, n3});
  Hello stale = last<Hello>(n3);
  stale.position = state().position;
  const Incarnation by = same_daemon ? at(n3).self().incarnation : Incarnation(1);
  for (const NodeId id : group) step(id, Delivered{{n3, 1}, {{}, by, {}, stale}});
  const Position before = state(n3).position;
  tell(n1, InputsDrained{});
  REQUIRE(state().view.members.at(n3).phase == MemberPhase::synced);
  CHECK(state(n3).position == before);
  CHECK(count<Exit>(n3) == (same_daemon ? 1 : 0));
  if (same_daemon) return;
  // It follows the log with a state that was meant for others, and is no member all the same.
  say(n1, Mark{7});
  say(n1, Advance{});
  tell(n3, InputsDrained{});
  CHECK(count<Synced>(n3) == 0);
  CHECK_FALSE(at(n3).local_view().active);
}

TEST_CASE_METHOD(ControllerBench, "controller: a machine that is kept out never says Synced") {
  ClusterState disk = state();
  disk.nodes.at(n3).machine.uuid = numbered_uuid(2, 9);
  disk.nodes.at(n3).boot.uuid = numbered_uuid(4, 9);
  for (const NodeId id : group) start(id, id == n3 ? ClusterState{} : disk);
  form({n1, n2, n3});
  say(n1, Mark{7});
  CHECK(count<Synced>(n3) == 0);
}

TEST_CASE_METHOD(ControllerBench, "controller: a silent member is judged behind any backlog") {
  nodes[n3].busy = true;
  for (std::uint64_t n = 1; n <= 4200; ++n) {
    now += 1ms;  // those of one moment are remembered as one
    const Message message{state().position.epoch, at(n3).self().incarnation, {}, Advance{}};
    for (const NodeId id : group) step(id, Delivered{{n3, 1}, message, Digest(n)});
  }
  wait(3s);
  CHECK(state().view.members.at(n3).phase == MemberPhase::demoted);
}

TEST_CASE_METHOD(ControllerBench, "controller: the digest of who is set aside has no say (R29)") {
  say(n2, Demote{n1, at(n1).self().incarnation, "it is slow"});
  const LogIndex here = state().position.index;
  say(n1, Ack{here, here, LogIndex(64), Digest(GENERATE(1U, 2U))});
  say(n2, Ack{here, here, LogIndex(64), Digest(1)});
  say(n3, Ack{here, here, LogIndex(64), Digest(2)});
  CHECK(at(n2).local_view().active);
  CHECK(last<Demote>(n2).node == n3);
  CHECK_FALSE(at(n3).local_view().active);
  // To differ once more puts nothing off.
  wait(1s);
  say(n2, Ack{here, here, LogIndex(128), Digest(1)});
  say(n3, Ack{here, here, LogIndex(128), Digest(2)});
  wait(1s);
  CHECK(count<SetStateAside>(n3) > 0);
}

TEST_CASE_METHOD(ControllerBench, "controller: the disk of another machine counts if it is dead") {
  ClusterState disk = state(n3);
  NodeState& old = disk.nodes.at(n3);
  old.machine.uuid = numbered_uuid(2, 9);
  const bool same_boot = GENERATE(true, false);  // only its machine id has changed
  const bool dead = GENERATE(true, false);
  if (!same_boot) old.boot.uuid = numbered_uuid(4, 9);
  if (dead) old.dead[old.boot];
  start(n3, disk);
  form({n3});
  CHECK((last<Hello>(n3).condition == StoreCondition::intact) == (same_boot || dead));
}

TEST_CASE_METHOD(ControllerBench, "controller: nothing is founded for a client that has gone") {
  for (const NodeId id : group) start(id, ClusterState{});
  form({n1, n2, n3});
  CHECK(ask(NodeCommand{"", NodeOrderKind::drain}).code == ReplyCode::refused);
  const bool gone = GENERATE(true, false);
  step(n1, ClientRequest{ClientId(1), InitCluster{"new"}, "root"});
  tell(n1, ClientGone{ClientId(gone ? 1 : 2)});
  CHECK(state().name == (gone ? "" : "new"));
}

TEST_CASE_METHOD(Fenceable, "controller: who has no quorum hands back what it has not begun") {
  const bool begun = GENERATE(true, false);
  nodes[n2].busy = !begun;
  say(n1, OperatePower{PowerOpKind::read_power, host(n3), n2});
  const OpId op = power().value().id;
  nodes[n2].busy = false;
  tell(n2, QuorumChanged{quorum(false)});
  CHECK(count<DispatchPower>(n2) == (begun ? 1 : 0));
  CHECK((power() && power()->id == op) == begun);
  if (!begun) CHECK(last<PowerClosed>(n2).outcome == Outcome::failed_without_effect);
}

TEST_CASE_METHOD(Fenceable, "controller: a fence that is ordered is carried out while disarmed") {
  ask(ClusterCommand{ClusterOrderKind::disarm});
  REQUIRE(ask(NodeCommand{"n3", NodeOrderKind::fence, true}).code == ReplyCode::done);
  REQUIRE(power());
  CHECK(last<DispatchPower>(power()->executor.node).kind == PowerOpKind::fence);
}

TEST_CASE_METHOD(Fenceable, "controller: an early proof takes devices that say off") {
  tell(n1, PeersSilent{{n3}});
  const bool says = GENERATE(true, false);
  for (int reading = 0; reading < 2; ++reading) {
    PowerOperationEnded ended{last<DispatchPower>(n1).op, n3, Outcome::done, {}, {"bmc"}};
    if (says) ended.readings["bmc"] = Power::off;
    tell(n1, ended);
    wait(1s);
  }
  form({n1, n2});
  CHECK(count<FoundOff>(n1) == (says ? 1 : 0));
}

TEST_CASE_METHOD(Fenceable, "controller: a device that is taken away is not read early any more") {
  tell(n1, PeersSilent{{n3}});
  reads(n1, Power::unknown);
  apply({.upsert = {.nodes = {{"n3", {}}}}});
  wait(2s);
  CHECK(count<DispatchPower>(n1) == 1);
}

TEST_CASE("controller: a member that is not declared is not read early") {
  ClusterBuilder cluster = with_bmc();
  cluster.state().config.nodes.erase("n3");
  ControllerBench bench(cluster);
  bench.tell(n1, PeersSilent{{n3}});
  CHECK(bench.count<DispatchPower>(n1) == 0);
}

TEST_CASE("controller: a watchdog is armed only where it proves something and harms nobody") {
  const bool allowed = GENERATE(true, false);
  ControllerBench bench(with_watchdogs(allowed));
  const auto& word = bench.state().nodes.at(n2).watchdog;
  WatchdogChanged dog{true, bench.now + 20s, 20s, 5s, "softdog"};
  SECTION("it may sleep with its host") {
    dog.unsafe = "it is software";
    bench.tell(n2, dog);
    CHECK(word->armed == allowed);
  }
  SECTION("the ring is slower than the lease") {
    dog.ring = 30s;
    bench.tell(n2, dog);
    CHECK_FALSE(word->armed);
    CHECK_THAT(word->problem, Contains("would run out whenever the ring loses a host"));
  }
  SECTION("there are two nodes") {
    bench.group = {n1, n2};
    const QuorumFacts pair{true, {{n1, 1}, {n2, 1}}, {{n1, "n1"}, {n2, "n2"}}};
    for (const NodeId id : bench.group) {
      bench.step(id, ViewChanged{{{n1, 1}, {n2, 1}}, bench.group, pair});
    }
    bench.tell(n2, dog);
    CHECK_FALSE(word->armed);
    CHECK_THAT(word->problem, Contains("of two nodes"));
  }
}

TEST_CASE("controller: the others learn of every change of a watchdog") {
  ControllerBench bench(with_watchdogs(true));
  const auto& word = bench.state().nodes.at(n2).watchdog;
  WatchdogChanged dog{true, bench.now + 20s, 20s, 5s, "iTCO_wdt"};
  bench.tell(n2, dog);
  for (std::string* part : {&dog.device, &dog.unsafe, &dog.last_reset}) {
    *part = "other";
    bench.tell(n2, dog);
    CHECK(word->device + word->unsafe + word->last_reset ==
          dog.device + dog.unsafe + dog.last_reset);
  }
  QuorumFacts four = bench.quorum(true);
  four.votes[NodeId(4)] = 1;
  bench.tell(n2, QuorumChanged{four});
  CHECK(word->nodes == 4);

  // One that is being closed is not armed, although it is wanted again.
  bench.ask(ClusterCommand{ClusterOrderKind::disarm});
  REQUIRE(bench.count<CloseWatchdog>(n2) == 1);
  bench.ask(ClusterCommand{ClusterOrderKind::arm});
  CHECK_FALSE(word->armed);
}

TEST_CASE_METHOD(ControllerBench, "controller: a watchdog that nobody wants is told of") {
  SECTION("it is open, and is closed") {
    tell(n2, WatchdogChanged{true, now + 20s, 20s, 5s});
    CHECK(count<CloseWatchdog>(n2) == 1);
  }
  SECTION("it has reset its host") { tell(n2, WatchdogChanged{.last_reset = "yesterday"}); }
  CHECK(state().nodes.at(n2).watchdog);
}

TEST_CASE_METHOD(Condemned, "controller: no ping of a condemned boot is answered (R20)") {
  const std::uint64_t before = last<Ping>(n1).heard[n2].sent;
  wait(10s);
  REQUIRE(last<Ping>(n2).sent > before);
  CHECK(last<Ping>(n1).heard[n2].sent == before);
}

TEST_CASE_METHOD(Condemned, "controller: a purge goes on until its own look finds nothing (R21)") {
  SECTION("as it is") {}
  SECTION("from a checkpoint") { nodes[n2].controller = Controller::restore(at(n2).checkpoint()); }
  for (const VmId& vm : {kWeb, kStranger}) {
    tell(n2, VmOperationEnded{{Epoch(1), LogIndex(1)}, vm, Outcome::done});
    tell(n2, LookedUp{vm, 1, DomainObservation{vm}});
  }
  ends<DispatchStop>(n2, Outcome::unknown, DomainState::running);
  CHECK(count<DispatchStop>(n2) == 1);
  wait(1s);
  CHECK(count<DispatchStop>(n2) == 2);
  CHECK(count<Exit>(n2) == 0);
  ends<DispatchStop>(n2, Outcome::done, DomainState::absent);
  CHECK(last<Exit>(n2).purged);
}

TEST_CASE_METHOD(ControllerBench, "controller: a proof condemns once an established epoch has it") {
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

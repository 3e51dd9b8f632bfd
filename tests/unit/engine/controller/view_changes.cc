// Views, state transfer and acknowledgements, tested with three complete controllers.
#include "clusterd/notices/replica.h"
#include "tests/unit/engine/controller/bench.h"

namespace view_changes_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

TEST_CASE_METHOD(ControllerBench,
                 "controller: group events are ignored before the first membership") {
  start(n3, state(n3));
  post(n3, QuorumChanged{quorum(true)});
  multicast(n1, Tick{});
  CHECK_FALSE(at(n3).local_view().quorate);
  CHECK(state(n3).position.index < state().position.index);
}

TEST_CASE_METHOD(ControllerBench, "controller: a stalled ring does not keep the coordinator busy") {
  const std::size_t before = count<Tick>(n1);
  int steps = 0;
  // Without settle(), no message is delivered.
  for (const Instant end = now + 2min; now < end; ++steps) {
    step(n1, InputsDrained{});
    now = std::max(at(n1).next_deadline(), now + 1ms);
  }
  CHECK(count<Tick>(n1) > before + 1);
  CHECK(steps < 1000);
}

TEST_CASE_METHOD(ControllerBench, "controller: an Ack from an earlier daemon does not count") {
  nodes[n3].busy = true;
  const ControlReply& reply = request(VmCommand{"web", VmCommandKind::unmanage});
  const Position here = state().position;
  const Ack ack{here.index, here.index};
  post(n1, Delivered{{n3, 1}, {here.epoch, Incarnation(1), state().time, ack}});
  CHECK(reply.more);
  multicast(n3, ack);
  CHECK_FALSE(reply.more);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: reports share one Ack, and a command is acknowledged at once") {
  wait(5s);
  const std::size_t before = count<Ack>(n3);
  set_domain(n2, DomainState::paused);
  set_domain(n2, DomainState::running);
  CHECK(count<Ack>(n3) == before);
  wait(5s);
  CHECK(count<Ack>(n3) == before + 1);
  CHECK(last<Ack>(n3).applied == state().position.index);
  CHECK_FALSE(request(VmCommand{"web", VmCommandKind::unmanage}).more);
  CHECK(count<Ack>(n3) == before + 2);
}

TEST_CASE_METHOD(ControllerBench, "controller: a node of another cluster is left out") {
  ClusterState other = state(n3);
  other.cluster.uuid = numbered_uuid(1, 2);
  start(n3, other);
  form({n1, n2, n3});
  wait(5s);
  CHECK(at(n1).local_view().active);
  CHECK(state().view.voters.at(n3).boot == BootId{});
  wait(600s);
  CHECK(state(n3) == other);
  CHECK_FALSE(at(n3).local_view().active);
  CHECK(at(n3).local_view().waiting == notice::ring_of_other_cluster);
}

TEST_CASE_METHOD(ControllerBench, "controller: the first of two init requests on one node wins") {
  for (const NodeId id : group) start(id, ClusterState{});
  form({n1, n2, n3});
  step(n1, ClientRequest{ClientId(1), InitCluster{"a"}, "root"});
  post(n1, ClientRequest{ClientId(2), InitCluster{"b"}, "root"});
  CHECK(replies.at(ClientId(1)).code == ReplyCode::done);
  CHECK(replies.at(ClientId(2)).code == ReplyCode::rejected);
  CHECK(state().name == "a");
}

TEST_CASE_METHOD(ControllerBench, "controller: a joiner rejects the snapshot of another cluster") {
  form({n1, n2});
  nodes[n1].busy = true;  // the coordinator would otherwise send its own snapshot
  form({n1, n2, n3});
  wait(1s);
  post(n3, Delivered{{n1, 1}, {state().position.epoch, Incarnation(1), {}, SnapshotBarrier{7}}});
  ClusterState other = state();
  other.cluster.uuid = numbered_uuid(1, 2);
  post(n3, SnapshotArrived{7, other});
  CHECK(state(n3).cluster == first.cluster);
  CHECK(at(n3).local_view().waiting == notice::snapshot_of_other_cluster);
}

TEST_CASE_METHOD(ControllerBench, "controller: an outdated Hello does not make a node synced") {
  const bool same_daemon = GENERATE(true, false);
  form({n1, n2});
  for (auto& [id, node] : nodes) node.busy = true;
  form({n1, n2, n3});
  Hello stale = last<Hello>(n3);
  stale.position = state().position;
  const Incarnation by = same_daemon ? at(n3).self().incarnation : Incarnation(1);
  for (const NodeId id : group) step(id, Delivered{{n3, 1}, {{}, by, {}, stale}});
  const Position before = state(n3).position;
  post(n1, InputsDrained{});
  REQUIRE(state().view.voters.at(n3).phase == MemberPhase::synced);
  CHECK(state(n3).position == before);
  CHECK(count<Exit>(n3) == (same_daemon ? 1 : 0));
  if (same_daemon) return;
  // n3 follows the log with a snapshot that was meant for others, but is still not a member.
  multicast(n1, SnapshotBarrier{7});
  multicast(n1, Tick{});
  post(n3, InputsDrained{});
  CHECK(count<Synced>(n3) == 0);
  CHECK_FALSE(at(n3).local_view().active);
}

TEST_CASE_METHOD(ControllerBench, "controller: a machine that is kept out never sends Synced") {
  ClusterState disk = state();
  disk.nodes.at(n3).machine.uuid = numbered_uuid(2, 9);
  disk.nodes.at(n3).boot.uuid = numbered_uuid(4, 9);
  for (const NodeId id : group) start(id, id == n3 ? ClusterState{} : disk);
  form({n1, n2, n3});
  multicast(n1, SnapshotBarrier{7});
  CHECK(count<Synced>(n3) == 0);
}

TEST_CASE_METHOD(ControllerBench, "controller: a silent member is demoted despite a long backlog") {
  nodes[n3].busy = true;
  for (std::uint64_t n = 1; n <= 4200; ++n) {
    now += 1ms;  // entries of the same instant would share one timeout
    const Message message{state().position.epoch, at(n3).self().incarnation, {}, Tick{}};
    for (const NodeId id : group) step(id, Delivered{{n3, 1}, message, Digest(n)});
  }
  wait(3s);
  CHECK(state().view.voters.at(n3).phase == MemberPhase::demoted);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: the digest of a demoted member does not count (R29)") {
  multicast(n2, Demote{n1, at(n1).self().incarnation, notice::demoted_for_ack_timeout(2s)});
  const LogIndex here = state().position.index;
  multicast(n1, Ack{here, here, LogIndex(64), Digest(GENERATE(1U, 2U))});
  multicast(n2, Ack{here, here, LogIndex(64), Digest(1)});
  multicast(n3, Ack{here, here, LogIndex(64), Digest(2)});
  CHECK(at(n2).local_view().active);
  CHECK(last<Demote>(n2).node == n3);
  CHECK_FALSE(at(n3).local_view().active);
  // A second difference does not postpone the exit.
  wait(1s);
  multicast(n2, Ack{here, here, LogIndex(128), Digest(1)});
  multicast(n3, Ack{here, here, LogIndex(128), Digest(2)});
  wait(1s);
  CHECK(count<MoveStateAside>(n3) > 0);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: the state of another machine counts only if that is dead") {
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

TEST_CASE_METHOD(ControllerBench,
                 "controller: no cluster is created for a client that has disconnected") {
  for (const NodeId id : group) start(id, ClusterState{});
  form({n1, n2, n3});
  CHECK(request(NodeCommand{.kind = NodeCommandKind::drain, .this_node = true}).code ==
        ReplyCode::rejected);
  const bool gone = GENERATE(true, false);
  step(n1, ClientRequest{ClientId(1), InitCluster{"new"}, "root"});
  post(n1, ClientGone{ClientId(gone ? 1 : 2)});
  CHECK(state().name == (gone ? "" : "new"));
}

}  // namespace view_changes_test

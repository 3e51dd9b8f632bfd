// The rules by which the log decides which copies of a mirror are current (M1 to M8). The tests
// deliver reports in orders that the scenarios can produce only by chance.

#include "clusterd/engine/vm/mirrors/apply_mirrors.h"
#include "clusterd/engine/vm/mirrors/mirror_manager.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/engine/vm/mirrors/next_actions.h"
#include "clusterd/notices/mirrors.h"
#include "tests/support/catch.h"
#include "tests/support/component_bench.h"
#include "tests/support/logged_cluster.h"

namespace mirror_transitions_test {

using namespace clusterd;
using namespace clusterd::test;
using enum MirrorDisk;

namespace {

MirrorFacts secondary(MirrorDisk disk = up_to_date, MirrorDisk peer = up_to_date) {
  const bool connected = peer != unknown && peer != outdated;
  return {.volume = MirrorVolume::present,
          .disk = disk,
          .peer_disk = peer,
          .link = connected ? MirrorLink::connected : MirrorLink::standalone,
          .configured = true};
}

MirrorFacts primary(MirrorDisk disk = up_to_date, MirrorDisk peer = up_to_date) {
  MirrorFacts facts = secondary(disk, peer);
  facts.primary = true;
  facts.suspended = peer == unknown;
  return facts;
}

MirrorFacts on_volume(std::uint64_t id, MirrorFacts facts) {
  facts.volume_id = VolumeId(id);
  return facts;
}

// The VM web runs on n1 with the undecided mirror m, whose other copy is on n2.
struct Declared : LoggedCluster {
  Declared() {
    state().config.mirrors["m"] = {.nodes = {"n1", "n2"}, .minor = 1, .port = 7789};
    vm_state("web").definition.disks = {"/dev/drbd1"};
    follow_mirror_declarations(state());
  }
  const Mirror& mirror() { return state().mirrors.at("m"); }
  CopyState copy(NodeId id) { return mirror().copies.at(id).state; }
  ReportMirror entry(const MirrorFacts& facts) { return {"m", {mirror().revision, facts}}; }
  void report(NodeId id, const MirrorFacts& facts) { must(entry(facts), id); }
  void report_equal() {
    report(n1, primary());
    report(n2, secondary());
  }
  bool would(NodeId id, MirrorAction action, const MirrorFacts& facts) {
    const auto actions =
        next_actions(state(), mirror(), mirror_setup(state(), "m", id), entry(facts).observed);
    return std::ranges::count(actions, action) != 0;
  }
  std::optional<Notice> order(MirrorCommandKind kind, const std::string& name) {
    return deliver(MirrorCommandEntry{"m", kind, name}).rejection;
  }
};

struct Mirrored : Declared {
  Mirrored() {
    report_equal();
    REQUIRE(mirror().phase == MirrorPhase::mirrored);
  }
};

struct Alone : Mirrored {
  Alone() {
    report(n1, primary(up_to_date, unknown));
    REQUIRE(copy(n2) == CopyState::stale);
  }
};

}  // namespace

TEST_CASE("A failed disk does not wait for a record that its unconfirmed peer cannot cause") {
  Mirrored bench;
  const MirrorFacts failed = secondary(diskless);
  bench.report(n1, secondary(consistent, unknown));
  CHECK_FALSE(bench.would(n2, MirrorAction::disconnect, failed));  // the peer may still report
  bench.report(n1, secondary(consistent, diskless));
  bench.report(n2, failed);
  REQUIRE(bench.mirror().phase == MirrorPhase::mirrored);
  CHECK(bench.would(n2, MirrorAction::disconnect, failed));
}

TEST_CASE("A mirror is created only if neither node has a volume") {
  Declared bench;
  bench.report(n1, {.volume = MirrorVolume::absent});
  for (const auto volume :
       {MirrorVolume::unknown, MirrorVolume::no_metadata, MirrorVolume::present}) {
    bench.report(n2, {.volume = volume});
    CHECK(bench.mirror().phase == MirrorPhase::undecided);
  }
  bench.report(n2, {.volume = MirrorVolume::absent});
  CHECK(bench.mirror().phase == MirrorPhase::creating);
}

TEST_CASE("An idle primary that is undecided waits until its peer has attached its disk") {
  Declared bench;
  bench.vm_state("web").holders.clear();
  bench.report(n1, primary(up_to_date, unknown));
  bench.report(n2, secondary(diskless, unknown));
  CHECK(bench.mirror().phase == MirrorPhase::undecided);
  const bool has_run_alone = GENERATE(false, true);
  bench.report(n2, secondary(up_to_date, has_run_alone ? outdated : unknown));
  CHECK(is_current(bench.mirror(), n1) != has_run_alone);
}

TEST_CASE("A held guest does not make an undecided copy current if the peer writes alone") {
  Declared bench;
  bench.report(n2, primary(up_to_date, outdated));
  bench.report(n1, primary(up_to_date, unknown));
  CHECK_FALSE(is_current(bench.mirror(), n1));
}

TEST_CASE("An undecided primary without a disk does not connect") {
  Declared bench;
  bench.report(n2, secondary(up_to_date, unknown));
  CHECK(bench.would(n1, MirrorAction::connect, primary(up_to_date, outdated)));
  CHECK_FALSE(bench.would(n1, MirrorAction::connect, primary(diskless, outdated)));
}

TEST_CASE("Only the primary of a mirror continues alone, and only in a committed view") {
  Mirrored bench;
  bench.report(n2, secondary(up_to_date, unknown));
  bench.state().view.authority = Authority::restricted;
  bench.report(n1, primary(up_to_date, unknown));
  CHECK(bench.mirror().phase == MirrorPhase::mirrored);
  bench.state().view.authority = Authority::committed;
  bench.must(Tick{});
  CHECK(deserves_permit(bench.mirror(), n1));
  CHECK_FALSE(deserves_permit(bench.mirror(), n2));
  CHECK(bench.state().durable_floor == bench.state().position.index);
}

TEST_CASE("The survivor of a mirror must observe its disk again after the death of the primary") {
  Mirrored bench;
  bench.report(n2, secondary(up_to_date, unknown));
  bench.dies("n1");
  CHECK(bench.mirror().primary == n2);
  CHECK(bench.copy(n1) == CopyState::current);
  const MirrorDisk found = GENERATE(up_to_date, consistent, inconsistent, diskless);
  bench.report(n2, secondary(found, unknown));
  CHECK(deserves_permit(bench.mirror(), n2) == (found == up_to_date));
}

TEST_CASE("A stale copy of a mirror becomes current only by a fresh report without the permit") {
  Alone bench;
  const ReportMirror delayed = bench.entry(primary());
  bench.report_equal();
  CHECK_FALSE(deserves_permit(bench.mirror(), n1));
  bench.must(delayed, n1);
  MirrorFacts permitted = primary();
  permitted.permit = true;
  bench.report(n1, permitted);
  CHECK(bench.copy(n2) == CopyState::stale);
  const bool link_fails = GENERATE(false, true);
  bench.report(n1, primary(up_to_date, link_fails ? unknown : up_to_date));
  CHECK(bench.mirror().phase == (link_fails ? MirrorPhase::alone : MirrorPhase::mirrored));
}

TEST_CASE("A mirror follows its guest to the resynchronized copy when the current disk fails") {
  Alone bench;
  bench.report(n2, secondary(up_to_date, diskless));
  for (int revision = 0; revision < 3; ++revision) bench.report(n1, primary(diskless));
  CHECK(bench.copy(n1) == CopyState::stale);
  CHECK(bench.copy(n2) == CopyState::current);
  CHECK(bench.mirror().primary == n1);
}

TEST_CASE("A connection to the former node does not make the moved copy of a mirror current") {
  Mirrored bench;
  bench.state().config.mirrors["m"].nodes = {"n1", "n3"};
  follow_mirror_declarations(bench.state());
  bench.report(n3, secondary(up_to_date, unknown));
  bench.report(n1, primary());
  CHECK(bench.mirror().phase == MirrorPhase::alone);
}

TEST_CASE("A primary that has lost the only current copy of a mirror stays disconnected") {
  Alone bench;
  bench.report(n2, secondary(up_to_date, unknown));
  MirrorFacts lost = primary(diskless, outdated);
  CHECK_FALSE(bench.would(n1, MirrorAction::connect, lost));
  lost.link = MirrorLink::connecting;
  CHECK(bench.would(n1, MirrorAction::disconnect, lost));
}

TEST_CASE("The current copy of a mirror reconnects if each node awaits the data of the other") {
  Mirrored bench;
  bench.report(n1, primary(diskless));
  MirrorFacts attached = primary(inconsistent);
  MirrorFacts current = secondary(outdated);
  attached.link = MirrorLink::sync_source;
  current.link = MirrorLink::sync_target;
  bench.report(n1, attached);
  CHECK_FALSE(bench.would(n2, MirrorAction::disconnect, current));
  attached.link = MirrorLink::sync_target;
  bench.report(n1, attached);
  bench.report(n2, current);
  CHECK(bench.would(n2, MirrorAction::disconnect, current));
  CHECK_FALSE(bench.would(n1, MirrorAction::disconnect, attached));
  CHECK(bench.would(n2, MirrorAction::connect, secondary(outdated, unknown)));
}

TEST_CASE("A rebooted copy of a mirror does not connect to a primary that holds writes") {
  Mirrored bench;
  bench.report(n1, primary());
  CHECK_FALSE(bench.would(n2, MirrorAction::connect, secondary(consistent, unknown)));
  bench.report(n1, primary(up_to_date, unknown));
  bench.report(n1, primary(up_to_date, outdated));
  CHECK(bench.would(n2, MirrorAction::connect, secondary(consistent, unknown)));
  CHECK_FALSE(bench.would(n2, MirrorAction::connect, secondary(diskless, unknown)));
}

TEST_CASE("A mirror is not promoted during a resynchronization that the log does not record") {
  Mirrored bench;
  CHECK(bench.would(n1, MirrorAction::promote, secondary()));
  CHECK_FALSE(bench.would(n1, MirrorAction::promote, secondary(up_to_date, inconsistent)));
}

TEST_CASE("A stale copy of a mirror is accepted only if the current one cannot be written") {
  Alone bench;
  bench.report(n1, primary(up_to_date, outdated));
  bench.report(n2, secondary(up_to_date, unknown));
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == notice::mirror_accept_needless);
  CHECK(bench.order(MirrorCommandKind::resync, "n1") == notice::mirror_no_source);
  bench.leaves_ring(n1);
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == notice::mirror_peer_unconfirmed);
  bench.must(bench.forced(NodeCommandKind::confirm_dead, "n1"));
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == std::nullopt);
  CHECK(bench.copy(n1) == CopyState::diverged);
}

TEST_CASE("A stale copy of a mirror is not accepted while the current one is being attached") {
  Alone bench;
  bench.report(n1, secondary(diskless, unknown));
  bench.report(n2, secondary(up_to_date, unknown));
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == notice::mirror_accept_needless);
}

TEST_CASE("A stale copy of a mirror is not accepted below the recovery points of a replica") {
  Alone bench;
  bench.report(n2, secondary(up_to_date, unknown));
  bench.dies("n1");
  bench.state().mirrors.at("m").vm = bench.web;
  PlanMember& member = bench.state().sites.plans["all"].vms[bench.web];
  member.disks = DiskRole::replica;
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == notice::mirror_accept_replica);
  // A volume that is left over from a move has no known age.
  MirrorCopy& former = bench.state().mirrors.at("m").copies.at(n2);
  former.state = CopyState::diverged;
  former.stale_since.reset();
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == notice::mirror_accept_replica);
  // The site that has the VM can send it again only while it is reachable.
  bench.state().sites.plans["all"].site = "north";
  PlanView& view = bench.state().sites.peers["north"].view.emplace().plans["all"];
  view.home = true;
  view.vms[bench.web] = {};
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == notice::mirror_accept_replica);
  bench.state().sites.peers["north"].in_contact = {n2};
  bench.state().mirrors.at("m").vm = bench.web;
  CHECK(bench.order(MirrorCommandKind::accept, "n2") == std::nullopt);
}

TEST_CASE("A new copy of a mirror waits for its source, and gets exactly the size of the device") {
  Declared bench;
  const MirrorFacts absent{.volume = MirrorVolume::absent};
  for (const NodeId id : {n1, n2}) bench.report(id, absent);
  CHECK_FALSE(bench.would(n2, MirrorAction::create, absent));
  MirrorFacts created = primary(up_to_date, outdated);
  created.size = gib(1);
  bench.report(n1, created);
  bench.state().config.mirrors["m"].size = gib(2);
  CHECK(bench.would(n2, MirrorAction::create, absent));
  CHECK(mirror_setup(bench.state(), "m", n2).size == gib(1));
}

TEST_CASE("The log records the rebuild of a copy before it begins, and until it has ended") {
  Alone bench;
  const MirrorFacts absent{.volume = MirrorVolume::absent};
  const MirrorFacts detached = secondary(diskless, unknown);
  bench.report(n1, primary(up_to_date, outdated));
  CHECK(bench.would(n2, MirrorAction::attach, detached));
  CHECK_FALSE(bench.would(n2, MirrorAction::create, absent));
  bench.report(n2, absent);
  bench.report(n1, primary(up_to_date, outdated));
  CHECK(bench.would(n2, MirrorAction::create, absent));
  CHECK(bench.would(n2, MirrorAction::attach_for_rebuild, detached));
  bench.report_equal();
  bench.report_equal();
  bench.report(n1, primary(up_to_date, unknown));
  REQUIRE(bench.copy(n2) == CopyState::stale);
  CHECK(bench.would(n2, MirrorAction::attach, detached));
}

TEST_CASE("A copy whose volume changes while it rejoins does not become current") {
  Alone bench;
  bench.report(n1, primary());
  bench.report(n2, on_volume(1, secondary()));
  REQUIRE(bench.mirror().phase == MirrorPhase::rejoining);
  const bool is_empty = GENERATE(false, true);
  bench.report(n2, is_empty ? MirrorFacts{.volume = MirrorVolume::absent}
                            : on_volume(2, secondary(diskless, unknown)));
  bench.report(n1, primary());
  CHECK(bench.copy(n2) == (is_empty ? CopyState::stale : CopyState::diverged));
}

TEST_CASE("A volume that another program has attached is isolated, and has no known age") {
  Alone bench;
  bench.state().mirrors.at("m").needs_comparison = false;
  for (const std::uint64_t id : {1U, 1U, 2U}) {
    bench.report(n2, on_volume(id, secondary(consistent, unknown)));
    CHECK(bench.mirror().needs_comparison == (id == 2));
    CHECK(bench.mirror().copies.at(n2).stale_since.has_value() == (id == 1));
    CHECK(bench.copy(n2) == (id == 1 ? CopyState::stale : CopyState::diverged));
  }
}

TEST_CASE("Of two current copies that are attached again, one with much older stamps is doubted") {
  Mirrored bench;
  const NodeId older = GENERATE(false, true) ? n1 : n2;
  const int minutes = GENERATE(1, 60);
  for (const NodeId id : {n1, n2}) bench.report(id, on_volume(1, secondary()));
  for (const NodeId id : {n1, n2}) bench.report(id, on_volume(1, secondary(diskless, unknown)));
  for (const NodeId id : {n1, n2}) {
    MirrorFacts facts = on_volume(1, secondary(consistent, unknown));
    facts.stamp_age = std::chrono::minutes(id == older ? minutes : 0);
    bench.report(id, facts);
  }
  CHECK(is_doubted(bench.mirror(), older) == (minutes == 60));
  CHECK_FALSE(is_doubted(bench.mirror(), peer_of(bench.mirror(), older)));
}

// A connected copy gets new stamps, which would hide a rollback from the next daemon (M8).
TEST_CASE("A secondary connects only after the log has its attachment") {
  Alone bench;
  bench.report(n1, primary(up_to_date, outdated));
  bench.report(n2, on_volume(1, secondary(diskless, unknown)));
  const bool has_no_report = GENERATE(false, true);
  if (has_no_report) bench.state().mirrors.at("m").copies.at(n2).observed.reset();
  const MirrorFacts attached = on_volume(1, secondary(consistent, unknown));
  REQUIRE(bench.would(n2, MirrorAction::connect, attached));

  FakeContext node(bench.state(), {n2, bench.node_state("n2").machine, bench.host("n2").boot,
                                   bench.state().view.voters.at(n2).incarnation});
  MirrorManager manager;
  manager.reconcile(node);
  manager.on(node, MirrorObserved{"m", node.only<WatchMirror>().serial, attached});
  node.next_step();
  manager.reconcile(node);
  CHECK(node.none<RunMirrorAction>());

  bench.must(node.only<ReportMirror>(), n2);
  node.next_step();
  manager.reconcile(node);
  CHECK(node.only<RunMirrorAction>().action == MirrorAction::connect);
}

TEST_CASE("A guest continues alone if another volume is attached in place of its second copy") {
  Mirrored bench;
  bench.report(n2, on_volume(1, secondary()));
  bench.report(n1, primary());
  const MirrorFacts unconnected = secondary(up_to_date, unknown);
  CHECK(bench.would(n2, MirrorAction::connect, on_volume(1, unconnected)));
  CHECK_FALSE(bench.would(n2, MirrorAction::connect, on_volume(2, unconnected)));
  bench.report(n2, on_volume(2, secondary()));
  bench.report_equal();  // the disconnection takes a moment
  CHECK(bench.copy(n2) == CopyState::diverged);
  bench.report(n1, primary(up_to_date, unknown));
  bench.report_equal();
  CHECK(deserves_permit(bench.mirror(), n1));
}

TEST_CASE("An undecided copy attaches another volume only in isolation") {
  Declared bench;
  bench.report(n2, on_volume(1, secondary(consistent, unknown)));
  const MirrorFacts exchanged = on_volume(2, secondary(diskless, unknown));
  CHECK_FALSE(bench.would(n2, MirrorAction::attach, exchanged));
  bench.report(n2, exchanged);
  CHECK(bench.copy(n2) == CopyState::diverged);
  CHECK(bench.would(n2, MirrorAction::attach, exchanged));
}

TEST_CASE("A primary reconnects if DRBD has skipped the rebuild of its peer") {
  Alone bench;
  bench.report(n2, {.volume = MirrorVolume::absent});
  MirrorFacts marked = secondary();
  marked.out_of_sync = gib(1);
  MirrorFacts permitted = primary();
  permitted.permit = true;
  bench.report(n2, marked);
  bench.report(n1, permitted);
  CHECK(bench.mirror().phase == MirrorPhase::alone);
  CHECK(bench.would(n1, MirrorAction::disconnect, permitted));
}

TEST_CASE("A former primary loses a split brain only while DRBD holds its I/O") {
  Alone bench;
  MirrorFacts former = secondary(GENERATE(up_to_date, consistent), unknown);
  former.split_brain = true;
  former.suspended = GENERATE(false, true);
  bench.report(n2, former);
  bench.report(n1, primary(up_to_date, outdated));
  CHECK(bench.would(n2, MirrorAction::connect_discarding, former) == former.suspended);
}

TEST_CASE("A mirror without a VM keeps its primary for as long as that is connected") {
  Mirrored bench;
  bench.vm_state("web").definition.disks.clear();
  bench.node_state("n1").maintenance = true;
  bench.in_ring_without_daemon(n1);
  CHECK(bench.mirror().primary == n1);
  bench.report(n2, secondary(up_to_date, unknown));
  CHECK(bench.mirror().primary == n2);
}

TEST_CASE("The mirrors of a VM do not follow it to a node on which one of them is stale") {
  Mirrored bench;
  bench.state().config.mirrors["second"] = {.nodes = {"n1", "n2"}, .minor = 2, .port = 7790};
  bench.vm_state("web").definition.disks.insert("/dev/drbd2");
  bench.state().mirrors["second"] = Mirror(bench.mirror());
  follow_mirror_declarations(bench.state());
  const bool link_fails = GENERATE(false, true);
  if (link_fails) bench.report(n1, primary(up_to_date, unknown));

  auto& holders = bench.vm_state("web").holders;
  const auto running = holders.begin()->second;
  holders.clear();
  holders[{n2, bench.node_state("n2").boot}] = running;
  bench.must(Tick{});
  for (const auto& [name, mirror] : bench.state().mirrors) {
    CHECK(mirror.primary == (link_fails ? n1 : n2));
  }
}

TEST_CASE("A guest that only reads a mirror also needs its primary role") {
  Mirrored bench;
  VmState& vm = bench.vm_state("web");
  vm.definition.disks.clear();
  vm.definition.running["disk/vda"] = GENERATE(
      DeviceSignature{"/dev/drbd1"}, DeviceSignature{"/overlay", {{"backing1", "/dev/drbd1"}}});
  CHECK(mirrors_of(bench.state(), vm) == std::vector<std::string>{"m"});
  CHECK(is_primary_of_all(bench.state(), vm, n1));
  CHECK_FALSE(is_primary_of_all(bench.state(), vm, n2));
}

TEST_CASE("A mirror stays with an overlay whose backing file the domain XML omits") {
  Mirrored bench;
  VmState& vm = bench.vm_state("web");
  vm.definition.disks.clear();
  DeviceFacts& declared = bench.declaration("web").domain.devices["disk/vda"];
  declared.writes = "/overlay";
  declared.needs = {
      Need{NeedKind::writable_file, "/overlay", {{need_detail::kProbedFormat, "qcow2"}}}};
  vm.definition.running["disk/vda"] = DeviceSignature{"/overlay", {{"backing1", "/dev/drbd1"}}};
  follow_mirror_declarations(bench.state());
  bench.vm_state("web").holders.clear();
  bench.vm_state("web").definition.running.clear();
  follow_mirror_declarations(bench.state());
  CHECK(mirror_blocker(bench.state(), bench.vm_state("web"), n3) == notice::mirror_copy_missing);
  bench.declaration("web").domain.devices["disk/vda"].needs.clear();  // it was flattened
  CHECK_FALSE(mirror_blocker(bench.state(), bench.vm_state("web"), n3));
}

TEST_CASE("A difference is recorded although the link fails before the verification reports it") {
  Mirrored bench;
  bench.must(CancelTaskEntry{bench.mirror().verification.value().task});  // of the adoption
  MirrorFacts facts = primary();
  const bool verifies = GENERATE(false, true);
  if (verifies) facts.link = MirrorLink::verifying;
  bench.report(n1, facts);
  facts = primary(up_to_date, unknown);
  facts.link = MirrorLink::connecting;
  facts.out_of_sync = 4096;
  bench.report(n1, facts);
  CHECK(bench.would(n1, MirrorAction::disconnect, facts) == verifies);
}

TEST_CASE("A primary whose disk hangs does not make the other copy stale") {
  Mirrored bench;
  MirrorFacts facts = primary(up_to_date, unknown);
  facts.hung = true;
  bench.report(n1, facts);
  CHECK(bench.copy(n2) == CopyState::current);
}

TEST_CASE("The mirror of a stopped VM is primary on the node that has its other disks") {
  Mirrored bench;
  bench.vm_state("web").holders.clear();
  bench.must(Tick{});
  REQUIRE(bench.mirror().primary == n1);
  bench.vm_state("web").readiness.unready.insert_or_assign(n1, {NeedProblem{}});
  bench.must(Tick{});
  CHECK(bench.mirror().primary == n2);
}

}  // namespace mirror_transitions_test

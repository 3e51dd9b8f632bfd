// The safety guards in apply(), which hold whatever the planners propose (S1, S2, S4, S6).

#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/membership.h"
#include "clusterd/notices/vm.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace apply_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Applies an entry from the current daemon of a node.
Applied deliver(ClusterState& state, NodeId from, Body body) {
  const auto member = state.view.voters.find(from);
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation =
      member == state.view.voters.end() ? Incarnation(99) : member->second.incarnation;
  message.stamp = state.time + Duration(10);
  message.body = std::move(body);
  return apply(state, {from, message, Digest(1)});
}

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};

NodeBoot host_of(const ClusterState& state, NodeId id) {
  return {id, state.nodes.at(id).boot};
}

StartVm start(const ClusterState& state, VmId vm, NodeId on) {
  return {vm, state.vms.at(vm).generation, host_of(state, on), Cause::desired};
}

struct Lab {
  ClusterBuilder builder;
  ClusterState state;
  VmId web;

  explicit Lab(const std::string& on = "") {
    builder.node("n1").node("n2").node("n3");
    builder.vm("web", {.on = on});
    for (const char* name : {"n1", "n2", "n3"}) {
      FenceDevice device;
      device.agent = "fence_test";
      builder.state().config.fence_devices[std::string("bmc-") + name] = device;
      builder.node_declaration(name).fencing = {{std::string("bmc-") + name}};
    }
    state = builder.build();
    web = state.vms.begin()->first;
  }
  // Removes n1 from the ring, and installs the next view on the other nodes.
  void lose_n1() {
    InstallView view;
    view.epoch = state.position.epoch.next();
    view.members = state.view.voters;
    view.members.erase(n1);
    view.votes = state.view.votes;
    view.trusted = true;
    view.ring = state.time;
    for (const auto& [id, node] : state.nodes) view.names[id] = node.name;
    REQUIRE_FALSE(deliver(state, n2, view).rejection);
    REQUIRE_FALSE(deliver(state, n2, CommitView{}).rejection);
  }
  OpId fence_n1() {
    REQUIRE_FALSE(
        deliver(state, n2, OperatePower{PowerOpKind::fence, host_of(state, n1), n2}).rejection);
    return state.nodes.at(n1).power->id;
  }
  void set_device_status(Power power) {
    state.nodes.at(n1).device_status["bmc-n1"] = {state.nodes.at(n1).boot, power, state.time};
  }
};

PowerOperationResult off(OpId op) {
  return {op, n1, Outcome::done, {{"bmc-n1", Power::off}}, {"bmc-n1"}, ""};
}

// Returns the newest event of this kind.
const HistoryEvent& last_event(const ClusterState& state, EventKind kind) {
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    if (event->second.kind == kind) return event->second;
  }
  FAIL("no such event in the history");
  return state.history.begin()->second;
}

using Outcomes = FlatMap<std::string, Outcome>;

}  // namespace

TEST_CASE("apply: a VM that another node may be running is not started") {
  Lab lab("n2");
  const Applied applied = deliver(lab.state, n1, start(lab.state, lab.web, n1));
  CHECK(applied.rejection == notice::vm_may_run_elsewhere("web", "n2"));
  CHECK(lab.state.vms.at(lab.web).holders.size() == 1);
}

TEST_CASE("apply: if two coordinators start the same VM, only the first entry takes effect") {
  Lab lab;
  const StartVm first = start(lab.state, lab.web, n1);
  const StartVm second = start(lab.state, lab.web, n2);
  CHECK_FALSE(deliver(lab.state, n1, first).rejection);
  CHECK(deliver(lab.state, n2, second).rejection);
  const VmState& vm = lab.state.vms.at(lab.web);
  CHECK(vm.holders.contains(host_of(lab.state, n1)));
  CHECK(vm.holders.size() == 1);
}

TEST_CASE("apply: an intent from another epoch only advances the position") {
  Lab lab;
  Message message;
  message.epoch = Epoch(lab.state.position.epoch.value + 1);
  message.incarnation = lab.state.view.voters.at(n1).incarnation;
  message.body = start(lab.state, lab.web, n1);
  const LogIndex before = lab.state.position.index;
  CHECK(apply(lab.state, {n1, message, Digest(1)}).rejection);
  CHECK(lab.state.position.index == before.next());
  CHECK(lab.state.vms.at(lab.web).holders.empty());
}

TEST_CASE("apply: an absence observed before the last intent does not release a holder") {
  Lab lab;
  const Generation old = lab.state.vms.at(lab.web).generation;
  REQUIRE_FALSE(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  const OpId op = lab.state.vms.at(lab.web).operation->id;
  REQUIRE_FALSE(
      deliver(lab.state, n1, VmOperationResult{op, lab.web, Outcome::done, DomainState::running})
          .rejection);
  CHECK(deliver(lab.state, n1, ReportVm{lab.web, old, DomainState::absent, StopCause::none, false})
            .rejection);
  CHECK(lab.state.vms.at(lab.web).holders.size() == 1);

  const Generation now = lab.state.vms.at(lab.web).generation;
  CHECK_FALSE(
      deliver(lab.state, n1, ReportVm{lab.web, now, DomainState::absent, StopCause::failed, false})
          .rejection);
  CHECK(lab.state.vms.at(lab.web).holders.empty());
}

TEST_CASE("apply: a start with an unknown outcome keeps its holder until it is closed") {
  Lab lab;
  REQUIRE_FALSE(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  const OpId op = lab.state.vms.at(lab.web).operation->id;
  CHECK_FALSE(
      deliver(lab.state, n1,
              VmOperationResult{op, lab.web, Outcome::unknown, DomainState::absent, "hangs"})
          .rejection);
  const VmState& vm = lab.state.vms.at(lab.web);
  CHECK(vm.holders.size() == 1);
  REQUIRE(vm.operation);
  CHECK(vm.operation->unknown);
  CHECK(deliver(lab.state, n2, start(lab.state, lab.web, n2)).rejection);
}

TEST_CASE(
    "apply: \"off\" from a verified device confirms the death of a lost node and frees its VMs") {
  Lab lab("n1");
  lab.set_device_status(Power::on);
  lab.lose_n1();
  CHECK(lab.state.nodes.at(n1).loss);
  CHECK(deliver(lab.state, n2, start(lab.state, lab.web, n2)).rejection);
  const OpId op = lab.fence_n1();
  CHECK_FALSE(deliver(lab.state, n2, off(op)).rejection);
  CHECK(lab.state.nodes.at(n1).dead.contains(lab.state.nodes.at(n1).boot));
  CHECK(lab.state.vms.at(lab.web).holders.empty());
  CHECK(lab.state.durable_floor == lab.state.position.index);
  CHECK(last_event(lab.state, EventKind::node_dead).devices == Outcomes{{"bmc-n1", Outcome::done}});
  StartVm again = start(lab.state, lab.web, n2);
  again.cause = Cause::node_lost;
  CHECK_FALSE(deliver(lab.state, n2, again).rejection);
  CHECK(last_event(lab.state, EventKind::vm_starting).cause == Cause::node_lost);
  CHECK(lab.state.failovers.size() == 1);
}

TEST_CASE("apply: \"off\" confirms nothing unless the device has reported \"on\" for this boot") {
  Lab lab("n1");
  const Power power = GENERATE(Power::off, Power::unknown);
  lab.set_device_status(power);
  lab.lose_n1();
  CHECK_FALSE(deliver(lab.state, n2, off(lab.fence_n1())).rejection);
  CHECK(lab.state.nodes.at(n1).dead.empty());
  CHECK(lab.state.nodes.at(n1).loss->last_failure.value().contains(notice::fence_off_unverified));
  CHECK(last_event(lab.state, EventKind::fence_failed).devices ==
        Outcomes{{"bmc-n1", Outcome::unknown}});
  CHECK(lab.state.vms.at(lab.web).holders.size() == 1);
}

TEST_CASE("apply: a fence that timed out never confirms a death") {
  Lab lab("n1");
  lab.set_device_status(Power::on);
  lab.lose_n1();
  PowerOperationResult closed = off(lab.fence_n1());
  closed.outcome = Outcome::unknown;
  closed.statuses = {{"bmc-n1", Power::unknown}, {"pdu", Power::on}};
  CHECK_FALSE(deliver(lab.state, n2, closed).rejection);
  CHECK(lab.state.nodes.at(n1).dead.empty());
  CHECK(last_event(lab.state, EventKind::fence_failed).devices ==
        Outcomes{{"bmc-n1", Outcome::unknown}, {"pdu", Outcome::failed_without_effect}});
  CHECK(lab.state.nodes.at(n1).loss->attempts == 1);
  CHECK(lab.state.nodes.at(n1).loss->next_attempt > lab.state.time);
}

TEST_CASE("apply: a node that rejoins cancels its fence, and a late result confirms nothing") {
  Lab lab("n1");
  lab.set_device_status(Power::on);
  const FlatMap<NodeId, Member> all = lab.state.view.voters;
  lab.lose_n1();
  const OpId op = lab.fence_n1();
  InstallView back;
  back.epoch = lab.state.position.epoch.next();
  back.members = all;
  back.votes = lab.state.view.votes;
  back.trusted = true;
  REQUIRE_FALSE(deliver(lab.state, n2, back).rejection);
  CHECK_FALSE(lab.state.nodes.at(n1).power);
  CHECK_FALSE(lab.state.nodes.at(n1).loss);
  CHECK(lab.state.nodes.at(n1).settle_until > lab.state.time);
  CHECK(deliver(lab.state, n2, off(op)).rejection);
  CHECK(lab.state.nodes.at(n1).dead.empty());
  CHECK(lab.state.vms.at(lab.web).holders.contains(host_of(lab.state, n1)));
}

TEST_CASE("apply: a new boot of the same machine confirms that the old boot is dead") {
  Lab lab("n1");
  FlatMap<NodeId, Member> members = lab.state.view.voters;
  members.at(n1).boot.uuid = test::numbered_uuid(9, 9);
  members.at(n1).incarnation = Incarnation(77);
  const NodeBoot old = host_of(lab.state, n1);
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members = members;
  view.votes = lab.state.view.votes;
  view.trusted = true;
  SECTION("the same machine") {
    REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
    CHECK(lab.state.nodes.at(n1).dead.contains(old.boot));
    CHECK(lab.state.vms.at(lab.web).holders.empty());
  }
  SECTION("another machine with the same node id confirms nothing and is not synced") {
    view.members.at(n1).machine.uuid = test::numbered_uuid(9, 10);
    REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
    CHECK(lab.state.nodes.at(n1).dead.empty());
    CHECK(lab.state.vms.at(lab.web).holders.contains(old));
    CHECK(lab.state.view.voters.at(n1).phase == MemberPhase::joining);
  }
}

TEST_CASE("apply: a boot that rejoins after its confirmed death has no effect on later boots") {
  Lab lab("n1");
  const NodeBoot living = host_of(lab.state, n1);
  const BootId dead_boot{test::numbered_uuid(4, 999)};
  lab.state.nodes.at(n1).dead[dead_boot] = {DeathCause::fenced, lab.state.time};
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members = lab.state.view.voters;
  view.members.at(n1).boot = dead_boot;
  view.votes = lab.state.view.votes;
  view.trusted = true;
  REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
  CHECK(lab.state.view.voters.at(n1).phase == MemberPhase::joining);
  CHECK_FALSE(lab.state.nodes.at(n1).dead.contains(living.boot));
  CHECK(lab.state.vms.at(lab.web).holders.contains(living));
}

TEST_CASE("apply: a command to fence a live node is carried out once") {
  Lab lab("n1");
  lab.set_device_status(Power::on);
  const NodeBoot host = host_of(lab.state, n1);
  const NodeCommandEntry command{host, NodeCommandKind::fence, false, 1};
  REQUIRE(deliver(lab.state, n2, command).rejection);
  REQUIRE_FALSE(
      deliver(lab.state, n2, NodeCommandEntry{host, NodeCommandKind::fence, true, 1}).rejection);
  const OpId op = lab.fence_n1();
  REQUIRE_FALSE(deliver(lab.state, n2, off(op)).rejection);
  // The node is still in the view, so it keeps its VMs. The command is not repeated.
  CHECK(lab.state.vms.at(lab.web).holders.contains(host));
  CHECK_FALSE(lab.state.nodes.at(n1).fence_requested);
  CHECK(deliver(lab.state, n2, OperatePower{PowerOpKind::fence, host, n2}).rejection);
  lab.lose_n1();
  CHECK(lab.state.nodes.at(n1).loss);
}

TEST_CASE("apply: a node that is in the ring without its daemon is not lost") {
  Lab lab("n1");
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members = lab.state.view.voters;
  view.members.erase(n1);
  view.daemon_down = {n1};
  view.votes = lab.state.view.votes;
  view.trusted = true;
  REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
  CHECK_FALSE(lab.state.nodes.at(n1).loss);
  CHECK(deliver(lab.state, n2, OperatePower{PowerOpKind::fence, host_of(lab.state, n1), n2})
            .rejection);
}

TEST_CASE("apply: confirm-dead is rejected for a member, and while a device reports \"on\"") {
  Lab lab("n1");
  NodeCommandEntry command{host_of(lab.state, n1), NodeCommandKind::confirm_dead, false, 1};
  CHECK(deliver(lab.state, n2, command).rejection);
  lab.lose_n1();
  lab.state.nodes.at(n1).loss->last_status = Power::on;
  CHECK(deliver(lab.state, n2, command).rejection);
  command.force = true;
  CHECK_FALSE(deliver(lab.state, n2, command).rejection);
  CHECK(lab.state.vms.at(lab.web).holders.empty());
}

TEST_CASE("apply: confirm-dead is rejected for a node that is back in the ring without a Hello") {
  Lab lab("n1");
  lab.lose_n1();
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members = lab.state.view.voters;
  view.members[n1] = Member{};
  view.votes = lab.state.view.votes;
  view.trusted = true;
  REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
  const NodeCommandEntry command{host_of(lab.state, n1), NodeCommandKind::confirm_dead, true, 1};
  CHECK(deliver(lab.state, n2, command).rejection == notice::confirm_dead_in_ring("n1"));
  CHECK(lab.state.vms.at(lab.web).holders.contains(host_of(lab.state, n1)));
}

TEST_CASE("apply: a guest that shut itself down stays off, and a crashed one is restarted") {
  Lab lab("n1");
  const Generation now = lab.state.vms.at(lab.web).generation;
  SECTION("shut down from inside") {
    deliver(lab.state, n1,
            ReportVm{lab.web, now, DomainState::absent, StopCause::guest_shutdown, false});
    CHECK(lab.state.vms.at(lab.web).guest_off);
    CHECK(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  }
  SECTION("repeated crashes lead to a restart, a delay, a relocation and finally a failure") {
    VmState& vm = lab.state.vms.at(lab.web);
    const auto crash = [&] {
      vm.holders[host_of(lab.state, n1)] = {DomainState::running, false, lab.state.time};
      deliver(lab.state, n1,
              ReportVm{lab.web, vm.generation, DomainState::absent, StopCause::failed, false});
    };
    crash();
    CHECK(vm.next_cause == Cause::restart_in_place);
    CHECK(vm.failures.next_try <= lab.state.time);
    crash();
    CHECK(vm.failures.next_try > lab.state.time);
    crash();
    crash();
    CHECK(vm.next_cause == Cause::relocation);
    CHECK(vm.failures.avoid_until.contains(n1));
    for (int i = 0; i < 4; ++i) crash();
    CHECK(vm.failures.given_up);
  }
}

TEST_CASE("apply: a minority view starts VMs only after the other nodes are confirmed dead") {
  Lab lab("n2");
  lab.state.view.wait_for_all = true;
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members[n1] = lab.state.view.voters.at(n1);
  view.votes = lab.state.view.votes;
  view.trusted = true;
  const bool wait_for_all = GENERATE(true, false);
  view.wait_for_all = wait_for_all;
  REQUIRE_FALSE(deliver(lab.state, n1, view).rejection);
  CHECK(lab.state.view.authority == Authority::restricted);
  for (const NodeId id : {n2, n3}) {
    deliver(lab.state, n1,
            NodeCommandEntry{host_of(lab.state, id), NodeCommandKind::confirm_dead, true, 1});
  }
  CHECK((lab.state.view.authority == Authority::pending) == wait_for_all);
  CHECK(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  CHECK(lab.state.position.committed < view.epoch);
  CHECK(deliver(lab.state, n1, CommitView{}).rejection.has_value() == !wait_for_all);
  CHECK((lab.state.position.committed == view.epoch) == wait_for_all);
  CHECK(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection.has_value() ==
        !wait_for_all);
}

TEST_CASE("apply: a clean shutdown authorizes a minority only until the rejoin timeout") {
  ClusterState state = ClusterBuilder().node("n1").node("n2").vm("web").build();
  REQUIRE_FALSE(deliver(state, n2, Leave{host_of(state, n2).boot}).rejection);
  InstallView view;
  view.epoch = state.position.epoch.next();
  view.members[n1] = state.view.voters.at(n1);
  view.votes = state.view.votes;
  view.trusted = true;
  view.wait_for_all = true;
  REQUIRE_FALSE(deliver(state, n1, view).rejection);
  REQUIRE_FALSE(deliver(state, n1, CommitView{}).rejection);
  REQUIRE(state.view.authority == Authority::committed);
  state.time = state.nodes.at(n2).clean_shutdown->deadline;
  REQUIRE_FALSE(deliver(state, n1, Tick{}).rejection);
  CHECK(state.nodes.at(n2).loss);
  CHECK(state.view.authority == Authority::restricted);
}

// n2 is dead, and the daemon of n3 was stopped. If n1 acted alone and then stopped, n2 and n3 could
// form a majority with an older state.
TEST_CASE("apply: a minority does not act while the absent nodes could form a majority") {
  Lab lab("n1");
  REQUIRE_FALSE(deliver(lab.state, n3, Leave{host_of(lab.state, n3).boot}).rejection);
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members[n1] = lab.state.view.voters.at(n1);
  view.votes = lab.state.view.votes;
  view.trusted = true;
  view.wait_for_all = true;
  const bool in_ring = GENERATE(true, false);
  if (in_ring) view.daemon_down = {n3};
  REQUIRE_FALSE(deliver(lab.state, n1, view).rejection);
  deliver(lab.state, n1,
          NodeCommandEntry{host_of(lab.state, n2), NodeCommandKind::confirm_dead, false, 1});
  REQUIRE(lab.state.nodes.at(n3).clean_shutdown);
  CHECK(lab.state.view.authority == Authority::restricted);
}

TEST_CASE("apply: a majority of votes is not enough without half of the nodes") {
  Lab lab("n1");
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members[n1] = lab.state.view.voters.at(n1);
  view.votes = lab.state.view.votes;
  view.votes.at(n1) = 3;
  view.trusted = true;
  REQUIRE_FALSE(deliver(lab.state, n1, view).rejection);
  CHECK(lab.state.view.authority == Authority::restricted);
}

TEST_CASE("apply: an untrusted state starts no VM until an operator accepts it") {
  Lab lab;
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members = lab.state.view.voters;
  view.votes = lab.state.view.votes;
  view.trusted = false;
  REQUIRE_FALSE(deliver(lab.state, n1, view).rejection);
  CHECK(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  view.epoch = lab.state.position.epoch.next();
  view.trusted = true;
  REQUIRE_FALSE(deliver(lab.state, n1, view).rejection);
  CHECK(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  CHECK(deliver(lab.state, n1, CommitView{}).rejection);
  CHECK_FALSE(deliver(lab.state, n1, AcceptState{n1, 1}).rejection);
  CHECK(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
  CHECK_FALSE(deliver(lab.state, n1, CommitView{}).rejection);
  CHECK_FALSE(deliver(lab.state, n1, start(lab.state, lab.web, n1)).rejection);
}

TEST_CASE("apply: powering a node on is abandoned with an alarm after five attempts") {
  Lab lab("n1");
  lab.set_device_status(Power::on);
  lab.lose_n1();
  REQUIRE_FALSE(deliver(lab.state, n2, off(lab.fence_n1())).rejection);
  const NodeBoot dead{n1, lab.state.nodes.at(n1).boot};
  for (std::uint32_t attempt = 1; attempt <= 5; ++attempt) {
    REQUIRE(lab.state.nodes.at(n1).power_on_due);
    REQUIRE_FALSE(deliver(lab.state, n2, OperatePower{PowerOpKind::power_on, dead, n3}).rejection);
    const OpId op = lab.state.nodes.at(n1).power->id;
    const PowerOperationResult failed{op, n1, Outcome::unknown, {}, {}, "timed out"};
    CHECK(deliver(lab.state, n2, failed).rejection == notice::sender_not_executor);
    REQUIRE_FALSE(deliver(lab.state, n3, failed).rejection);
    CHECK(lab.state.nodes.at(n1).power_on_attempts == attempt);
  }
  CHECK_FALSE(lab.state.nodes.at(n1).power_on_due);
  CHECK(last_event(lab.state, EventKind::alarm).notice ==
        notice::power_on_failed("n1", "timed out"));
  CHECK(deliver(lab.state, n2, OperatePower{PowerOpKind::power_on, dead, n3}).rejection ==
        notice::power_on_not_due);
}

TEST_CASE("apply: only the 32 most recent dead boots of a node are kept") {
  Lab lab;
  std::vector<BootId> boots;
  for (std::uint64_t n = 1; n <= 40; ++n) {
    InstallView view;
    view.epoch = lab.state.position.epoch.next();
    view.members = lab.state.view.voters;
    view.members.at(n1).boot.uuid = test::numbered_uuid(8, n);
    view.votes = lab.state.view.votes;
    view.trusted = true;
    boots.push_back(lab.state.nodes.at(n1).boot);
    REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
    CHECK(lab.state.nodes.at(n1).dead.contains(boots.back()));
  }
  const auto& dead = lab.state.nodes.at(n1).dead;
  CHECK(dead.size() == 32);
  CHECK_FALSE(dead.contains(boots[7]));
  for (std::size_t n = 8; n < boots.size(); ++n) CHECK(dead.contains(boots[n]));
}

TEST_CASE("apply: a configuration is rejected before the cluster is initialized") {
  ClusterState blank;
  Message message;
  message.body = ChangeConfiguration{};
  CHECK(apply(blank, {n1, message, Digest(1)}).rejection ==
        notice::config_finding("", notice::config_cluster_not_initialized()));
}

TEST_CASE("apply: a configuration that conflicts with the cluster state is rejected") {
  Lab lab;
  ChangeConfiguration change;
  change.base = lab.state.config.version;
  Notice why;
  SECTION("it deletes an undeclared fence device") {
    change.deletions = {{ConfigSection::fence_devices, "bmc-n9"}};
    why = notice::config_finding("fence_devices.bmc-n9", notice::delete_not_declared("bmc-n9"));
  }
  SECTION("a domain XML does not match its digest") {
    change.upsert.domain_xml[Digest(7)] = "<domain/>";
    why = notice::config_finding("vms", notice::config_xml_digest_mismatch());
  }
  SECTION("it renames the cluster") {
    change.upsert.cluster.emplace().name = "other";
    why = notice::config_finding("cluster.name", notice::config_cluster_name_fixed("test"));
  }
  SECTION("it declares a node that is not in corosync.conf") {
    change.upsert.nodes["n9"];
    const std::vector<std::string> known{"n1", "n2", "n3"};
    why = notice::config_finding("nodes.n9", notice::config_node_not_in_corosync(known));
  }
  const Configuration before = lab.state.config;
  CHECK(deliver(lab.state, n1, change).rejection == why);
  CHECK(lab.state.config == before);
}

TEST_CASE("apply: an untrusted boot cannot sync, and its entries are rejected") {
  Lab lab("n1");
  lab.lose_n1();
  const BootId boot = lab.state.nodes.at(n1).boot;
  InstallView view;
  view.epoch = lab.state.position.epoch.next();
  view.members = lab.state.view.voters;
  view.members[n1] =
      Member{boot, Incarnation(77), lab.state.nodes.at(n1).machine, MemberPhase::joining, false};
  view.votes = lab.state.view.votes;
  view.trusted = true;
  const ReportVm running{lab.web, Generation(0), DomainState::running, StopCause::none, false};
  SECTION("it was confirmed dead but is alive") {
    deliver(lab.state, n2, NodeCommandEntry{{n1, boot}, NodeCommandKind::confirm_dead, true, 1});
    REQUIRE(lab.state.nodes.at(n1).dead.contains(boot));
    REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
    CHECK(last_event(lab.state, EventKind::alarm).notice == notice::fenced_node_rejoined("n1"));
    CHECK(deliver(lab.state, n1, Synced{}).rejection == notice::sender_confirmed_dead);
    CHECK(deliver(lab.state, n1, running).rejection == notice::sender_confirmed_dead);
    CHECK(lab.state.vms.at(lab.web).holders.empty());
  }
  SECTION("it is another machine, and the old one may be alive") {
    view.members.at(n1).boot.uuid = test::numbered_uuid(8, 1);
    view.members.at(n1).machine.uuid = test::numbered_uuid(8, 2);
    REQUIRE_FALSE(deliver(lab.state, n2, view).rejection);
    CHECK(deliver(lab.state, n1, Synced{}).rejection == notice::sync_machine_differs);
  }
  CHECK(lab.state.view.voters.at(n1).phase == MemberPhase::joining);
  const NodeCommandEntry command{host_of(lab.state, n3), NodeCommandKind::fence, false, 1};
  CHECK(deliver(lab.state, n1, command).rejection == notice::command_sender_not_synced);
}

TEST_CASE("apply: a deleted VM is not stopped") {
  Lab lab("n1");
  lab.state.vms.at(lab.web).tombstone = true;
  const StopVm stop{lab.web, Generation(0), host_of(lab.state, n1), Cause::desired};
  CHECK(deliver(lab.state, n2, stop).rejection == notice::unknown_vm);
}

TEST_CASE("apply: only a synced member may stop a VM, and only on its holder") {
  Lab lab("n1");
  const NodeBoot host = host_of(lab.state, n1);
  const StopVm stop{lab.web, Generation(0), host, Cause::desired};
  lab.lose_n1();
  CHECK(deliver(lab.state, n2, stop).rejection == notice::node_not_synced("n1"));
  CHECK(deliver(lab.state, n1, stop).rejection == notice::sender_not_synced);
  CHECK(
      deliver(lab.state, n2, StopVm{lab.web, Generation(0), host_of(lab.state, n2), Cause::desired})
          .rejection == notice::node_not_holder("web", "n2"));
  CHECK_FALSE(lab.state.vms.at(lab.web).operation);
}

}  // namespace apply_test

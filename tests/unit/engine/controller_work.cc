// What a controller makes of libvirt's answers, and what it tells those who wait for a VM.
#include "tests/unit/engine/controller_bench.h"

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;
using Catch::Contains;
using enum DomainState;

namespace {

const VmCommand kMove{"web", VmOrderKind::migrate, true, "n3"};
const NodeCommand kDrain{"n2", NodeOrderKind::drain, false, true};

// web is on its way from n2 to n3.
struct Migration : ControllerBench {
  const ControlReply& reply = ask(kMove);
  const OpId op = last<DispatchMigration>(n2).op;
  Migration() { nodes[n3].domains[kWeb] = paused; }
};

ClusterBuilder with_repair() {
  ClusterBuilder cluster = three_hosts();
  HealthPolicy& policy = cluster.declaration("web").policy.health.emplace();
  policy.guest_agent = GuestAgentCheck{.failures = 1};
  policy.repair = {"/bin/mend"};
  return cluster;
}

struct WatchedGuest : ControllerBench {
  WatchedGuest() : ControllerBench(with_repair()) { check(CheckOutcome::passed); }
  std::uint64_t watch() { return last<WatchGuest>(n2).watch; }
  void check(CheckOutcome outcome) { tell(n2, GuestChecked{kWeb, watch(), kAgentCheck, outcome}); }
  Health health() { return web().holders.at(host(n2)).health; }
};

// Only possible while its host is away.
void delete_web(ControllerBench& bench) {
  bench.form({n1, n3});
  bench.apply({.delete_vms = {"web"}});
  bench.form({n1, n2, n3});
}

}  // namespace

TEST_CASE_METHOD(Migration, "controller: a copy runs on only if libvirt said that the guest left") {
  const auto cause = GENERATE(StopCause::migrated, StopCause::none, StopCause::guest_shutdown);
  ends<DispatchMigration>(n2, Outcome::unknown, paused_incoming);
  wait(3s);
  REQUIRE(web().operation->kind == VmOpKind::migrate);  // between the hosts
  CHECK(count<DispatchStop>(n2) == 0);
  becomes(n2, absent, cause);
  wait(1s);
  CHECK(count<DispatchTakeOver>(n3) == (cause == StopCause::migrated ? 1 : 0));
  CHECK(count<DispatchStop>(n3) == (cause == StopCause::migrated ? 0 : 1));
  CHECK(web().guest_off == (cause == StopCause::guest_shutdown));
}

TEST_CASE_METHOD(Migration, "controller: a take-over without an answer is decided by a look") {
  ends<DispatchMigration>(n2, Outcome::done, absent);
  SECTION("it runs") {
    ends<DispatchTakeOver>(n3, Outcome::unknown, running);
    CHECK(reply.message == "web runs on n3");
  }
  SECTION("it is gone, and starts anew") {
    ends<DispatchTakeOver>(n3, Outcome::unknown, absent);
    REQUIRE(web().operation);
    CHECK(web().operation->kind == VmOpKind::start);
  }
  SECTION("it stands still: it is tried again, and given up in the end") {
    ends<DispatchTakeOver>(n3, Outcome::unknown, GENERATE(paused, paused_incoming));
    CHECK(count<DispatchTakeOver>(n3) == 2);
    wait(110s);
    CHECK(count<DispatchStop>(n3) == 0);
    wait(45s);
    CHECK(count<DispatchStop>(n3) > 0);
  }
  SECTION("it is not tried again without a quorum, or when the lease is over") {
    step(n3, GENERATE(true, false) ? Event(QuorumChanged{quorum(false)})
                                   : Event(WatchdogChanged{true, now, 20s, 5s}));
    step(n3, VmOperationEnded{op, kWeb, Outcome::unknown});
    group = {n1, n2};
    wait(3s);
    CHECK(count<RevokeAndLook>(n3) > 1);
    CHECK(count<DispatchTakeOver>(n3) == 1);
  }
  SECTION("nobody else has heard of its end: it is not done twice") {
    group = {n1, n2};
    ends<DispatchTakeOver>(n3, Outcome::done, running);
    form({n1, n2});
    form({n1, n2, n3});
    CHECK(count<DispatchTakeOver>(n3) == 1);
    CHECK(reply.message == "web runs on n3");
  }
}

TEST_CASE_METHOD(Migration, "controller: a copy that is left is destroyed until it is gone") {
  const ControlReply& stay = ask(VmCommand{"web", VmOrderKind::stay});
  CHECK(stay.more);
  ends<DispatchMigration>(n2, Outcome::failed_without_effect, running);
  CHECK(stay.message == "web stays on n2");
  ends<DispatchStop>(n3, Outcome::unknown, paused);
  CHECK(count<DispatchStop>(n3) == 2);
  CHECK(web().leftover);
  ends<DispatchStop>(n3, Outcome::unknown, absent);
  wait(5s);
  CHECK_FALSE(web().leftover);
}

TEST_CASE_METHOD(Migration, "controller: what libvirt refuses at once is tried after a pause") {
  ends<DispatchMigration>(n2, Outcome::failed_without_effect, running);
  ends<DispatchStop>(n3, Outcome::unknown, paused);
  ends<DispatchStop>(n3, Outcome::unknown, paused);
  CHECK(count<DispatchStop>(n3) == 2);
  wait(1500ms);
  CHECK(count<DispatchStop>(n3) == 3);
}

TEST_CASE_METHOD(Migration, "controller: a move that waits is answered when its VM is stopped") {
  ends<DispatchMigration>(n2, Outcome::failed_without_effect, running);
  const ControlReply& again = ask(VmCommand{"web", VmOrderKind::migrate, true, "n1"});
  REQUIRE(again.more);  // the copy on n3 goes first
  ask(VmCommand{"web", VmOrderKind::stop});
  ends<DispatchStop>(n2, Outcome::done, absent);
  CHECK_FALSE(again.more);
  CHECK(again.code == ReplyCode::refused);
}

TEST_CASE_METHOD(Migration, "controller: who calls a migration off too late is told so") {
  const ControlReply& stay = ask(VmCommand{"web", VmOrderKind::stay});
  ends<DispatchMigration>(n2, Outcome::done, absent);
  ends<DispatchTakeOver>(n3, Outcome::done, running);
  CHECK(stay.code == ReplyCode::refused);
}

TEST_CASE_METHOD(ControllerBench, "controller: a stop that waits for its host's quorum says so") {
  tell(n2, QuorumChanged{quorum(false)});
  CHECK(ask(VmCommand{"web", VmOrderKind::stop}).message == "web waits for a quorum on n2");
  CHECK(count<DispatchStop>(n2) == 0);
  tell(n2, QuorumChanged{quorum(true)});
  CHECK(count<DispatchStop>(n2) == 1);
}

TEST_CASE_METHOD(Migration, "controller: a migration whose end nobody heard is not begun twice") {
  group = {n1, n3};
  ends<DispatchMigration>(n2, Outcome::failed_without_effect, running);
  form({n1, n3});
  form({n1, n2, n3});
  CHECK(count<DispatchMigration>(n2) == 1);
  CHECK(reply.code == ReplyCode::refused);
}

TEST_CASE_METHOD(Migration, "controller: who waits for a guest that was lost on its way is told") {
  const ControlReply& stay = ask(VmCommand{"web", VmOrderKind::stay});
  becomes(n2, absent, StopCause::guest_shutdown);
  ends<DispatchMigration>(n2, Outcome::failed_without_effect, absent);
  ends<DispatchStop>(n3, Outcome::done, absent);
  CHECK_FALSE(stay.more);
  CHECK(reply.code == ReplyCode::refused);
}

TEST_CASE_METHOD(Migration, "controller: a guest that is to be stopped does not move on") {
  ask(VmCommand{"web", VmOrderKind::stop});
  CHECK(count<CancelMigration>(n2) == 1);
  ends<DispatchMigration>(n2, Outcome::failed_without_effect, running);
  CHECK(web().moving.problem == "it is not wanted running any more");
}

TEST_CASE_METHOD(Migration, "controller: progress is told to whoever waits for that guest") {
  const ControlReply& other = ask(NodeCommand{"n3", NodeOrderKind::drain, false, true});
  tell(n2, CopyProgress{op, kWeb, gib(4), gib(2)});
  CHECK_THAT(reply.message, Contains("50"));
  CHECK_THAT(other.message, !Contains("50"));
}

TEST_CASE_METHOD(Migration, "controller: progress is told by the source, while the guest moves") {
  const CopyProgress half{op, kWeb, gib(4), gib(2)};
  SECTION("not by another host") { say(n3, half); }
  SECTION("not by a source that is cut off") {
    form({n2});
    tell(n2, half);
  }
  SECTION("not afterwards") {
    ends<DispatchMigration>(n2, Outcome::done, absent);
    ends<DispatchTakeOver>(n3, Outcome::done, running);
    tell(n2, half);
    say(n2, half);
  }
  SECTION("not of a VM that is not known") {
    say(n2, CopyProgress{op, kStranger});
  }
  CHECK(count<CopyProgress>(n2) == 0);
  CHECK(at(n1).local_view().copies.empty());
}

TEST_CASE("controller: a guest is sent to the address of its target, if that has one") {
  ClusterBuilder cluster = three_hosts();
  cluster.node_declaration("n3").address = "192.0.2.3";
  ControllerBench bench(cluster);
  bench.ask(kMove);
  CHECK(bench.last<DispatchMigration>(n2).address == "192.0.2.3");
  CHECK(Migration().last<DispatchMigration>(n2).address == "n3");
}

TEST_CASE_METHOD(ControllerBench, "controller: a move that is called off in time never begins") {
  nodes[n2].busy = true;
  const ControlReply& reply = ask(kMove);
  ask(VmCommand{"web", VmOrderKind::stay});
  nodes[n2].busy = false;
  settle();
  CHECK(count<DispatchMigration>(n2) == 0);
  CHECK(reply.message == "web stays on n2: an operator wants it to stay");
}

TEST_CASE_METHOD(ControllerBench, "controller: no copy is let in that a late resume could wake") {
  becomes(n2, paused_io_error);
  wait(10s);
  REQUIRE(count<ResumeGuest>(n2) == 1);
  becomes(n2, running);
  ask(kMove);
  ends<DispatchMigration>(n2, Outcome::done, absent);
  ends<DispatchTakeOver>(n3, Outcome::done, running);
  ask(VmCommand{"web", VmOrderKind::migrate, true, "n2"});
  CHECK(count<AdmitMigration>(n2) == 0);
  tell(n2, GuestResumed{kWeb});
  CHECK(count<AdmitMigration>(n2) == 1);
}

TEST_CASE_METHOD(ControllerBench, "controller: the first word of how an operation ended stands") {
  const ControlReply& reply = ask(VmCommand{"web", VmOrderKind::stop});
  nodes[n2].busy = true;
  ends<DispatchStop>(n2, Outcome::done, absent);
  ends<DispatchStop>(n2, Outcome::unknown, absent);
  nodes[n2].busy = false;
  settle();
  ends<DispatchStop>(n2, Outcome::unknown, absent);
  CHECK(reply.message == "web is stopped");
  CHECK(count<VmClosed>(n2) == 1);
}

TEST_CASE_METHOD(ControllerBench, "controller: an end that is found out alone is told later") {
  const ControlReply& reply = ask(VmCommand{"web", VmOrderKind::stop});
  form({n2});
  ends<DispatchStop>(n2, Outcome::unknown, absent);
  CHECK(count<VmClosed>(n2) == 0);
  form({n1, n2, n3});
  CHECK(reply.message == "web is stopped");
}

TEST_CASE("controller: an absence that is older than the last intent is looked at again (R7)") {
  ControllerBench bench;
  bench.nodes[n2].blind = true;
  bench.becomes(n2, absent);
  const LookUp old = bench.last<LookUp>(n2);
  bench.becomes(n3, running);  // a second holder, which is stopped
  bench.say(n1, StopVm{kWeb, bench.web().generation, bench.host(n3)});
  REQUIRE(bench.count<DispatchStop>(n3) == 1);
  bench.nodes[n2].blind = false;
  bench.tell(n2, LookedUp{kWeb, old.look, DomainObservation{kWeb, absent}});
  CHECK(bench.last<Report>(n2).generation == bench.web().generation);
  CHECK_FALSE(bench.web().holders.contains(bench.host(n2)));
}

TEST_CASE_METHOD(ControllerBench, "controller: what nobody has declared is told as it is now") {
  const auto& told = state().nodes.at(n2).facts.undeclared;
  nodes[n2].domains[kStranger] = running;
  step(n2, DomainChanged{kStranger});
  becomes(n2, absent, StopCause::none, kStranger);  // before the first look is answered
  CHECK(told.empty());

  for (std::uint64_t n = 1; n <= kUndeclaredLimit + 1; ++n) {
    const VmId vm{numbered_uuid(9, n)};
    nodes[n2].domains[vm] = running;
    step(n2, DomainChanged{vm});
  }
  settle();
  CHECK(told.size() == kUndeclaredLimit);
  nodes[n2].blind = true;
  tell(n2, DomainChanged{kStranger});
  const DomainObservation renamed{kStranger, running, false, {}, UndeclaredDomain{"renamed"}};
  tell(n2, LookedUp{kStranger, last<LookUp>(n2).look, renamed});
  CHECK(told.at(kStranger).name == "renamed");
}

TEST_CASE_METHOD(ControllerBench, "controller: a list that was not asked for releases nothing") {
  const DomainsListed old{last<ListDomains>(n2).look, true};
  tell(n2, old);
  nodes[n2].blind = true;
  tell(n2, HypervisorConnection{true, ""});
  tell(n2, old);
  CHECK(web().holders.contains(host(n2)));
  CHECK_FALSE(web().operation);
}

TEST_CASE_METHOD(WatchedGuest, "controller: a guest is repaired again after ten healthy minutes") {
  const bool forgiven = GENERATE(false, true);
  check(CheckOutcome::failed);
  tell(n2, GuestRepaired{kWeb, watch(), true});
  check(CheckOutcome::passed);
  wait(forgiven ? 11min : 9min);
  check(CheckOutcome::failed);
  CHECK(count<RepairGuest>(n2) == (forgiven ? 2 : 1));
  CHECK(health() == (forgiven ? Health::suspect : Health::unhealthy));
}

TEST_CASE_METHOD(WatchedGuest, "controller: no guest is repaired where nothing may be done") {
  SECTION("disarmed") { ask(ClusterCommand{ClusterOrderKind::disarm}); }
  SECTION("without a quorum") { tell(n2, QuorumChanged{quorum(false)}); }
  check(CheckOutcome::failed);
  CHECK(health() == Health::unhealthy);
  CHECK(count<RepairGuest>(n2) == 0);
}

TEST_CASE_METHOD(WatchedGuest, "controller: who is disabled in time is not stopped for health") {
  check(CheckOutcome::failed);
  tell(n2, GuestRepaired{kWeb, watch(), false});
  nodes[n3].busy = true;
  check(CheckOutcome::failed);
  wait(1s);
  REQUIRE(web().operation);
  ask(VmCommand{"web", VmOrderKind::disable});
  nodes[n3].busy = false;
  settle();
  CHECK_FALSE(web().operation);
  CHECK(count<DispatchStop>(n2) == 0);
}

TEST_CASE_METHOD(ControllerBench, "controller: a guest that runs elsewhere too is never resumed") {
  VmDeclaration changed = state().config.vms.at("web");
  changed.policy.on_io_error = OnIoError::relocate;
  apply({.upsert = {.vms = {{"web", changed}}}});
  becomes(n2, paused_io_error);
  say(n1, Advance{});  // n2 owes no Ack when it gets busy
  nodes[n2].busy = true;
  wait(31s);
  REQUIRE(web().operation);
  becomes(n3, running);
  nodes[n2].busy = false;
  wait(3s);
  CHECK(count<ResumeGuest>(n2) == 0);
  CHECK(count<DispatchStop>(n2) == 1);
}

TEST_CASE_METHOD(ControllerBench, "controller: a stop that a start has overtaken is answered") {
  const ControlReply& reply = ask(VmCommand{"web", VmOrderKind::stop});
  REQUIRE(reply.more);
  ask(VmCommand{"web", VmOrderKind::start});
  CHECK_FALSE(reply.more);
  CHECK(reply.code == ReplyCode::refused);
}

TEST_CASE_METHOD(WatchedGuest, "controller: only the end of the repair under way counts") {
  tell(n2, GuestRepaired{kWeb, watch(), true});
  check(CheckOutcome::failed);
  CHECK(count<RepairGuest>(n2) == 1);
  tell(n2, GuestRepaired{kWeb, watch() - 1, true});
  CHECK(health() == Health::suspect);
}

TEST_CASE_METHOD(WatchedGuest, "controller: a guest that was deleted meanwhile is not watched") {
  nodes[n2].busy = true;
  nodes[n2].blind = true;
  tell(n2, DomainChanged{kWeb});
  tell(n2, LookedUp{kWeb, last<LookUp>(n2).look, std::nullopt});
  say(n2, Report{kWeb, web().generation, absent, StopCause::guest_shutdown});
  apply({.delete_vms = {"web"}});
  REQUIRE(state(n2).vms.empty());
  nodes[n2].busy = false;
  nodes[n2].effects.clear();
  wait(2s);
  CHECK(count<UnwatchGuest>(n2) == 1);
  CHECK(count<LookUp>(n2) == 0);
  tell(n2, GuestChecked{kWeb, 1, kAgentCheck, CheckOutcome::failed});
  tell(n2, GuestRepaired{kWeb, 1, false});
  tell(n2, GuestResumed{kWeb});
  CHECK(count<Report>(n2) == 0);
}

TEST_CASE_METHOD(WatchedGuest, "controller: an answer from before a reboot counts for nothing") {
  const std::uint64_t before = watch();
  tell(n2, GuestRebooted{kWeb});
  tell(n2, GuestChecked{kWeb, before, kAgentCheck, CheckOutcome::passed});
  CHECK(health() == Health::booting);
}

TEST_CASE_METHOD(ControllerBench, "controller: a disk that fails again much later is a new case") {
  for (const std::size_t before : {0U, 1U}) {
    becomes(n2, paused_io_error);
    wait(4s);
    CHECK(count<ResumeGuest>(n2) == before);
    wait(2s);
    CHECK(count<ResumeGuest>(n2) == before + 1);
    becomes(n2, running);
    tell(n2, GuestResumed{kWeb});
    wait(120s);
  }
}

TEST_CASE_METHOD(WatchedGuest, "controller: what a check has answered goes with that check") {
  VmDeclaration changed = state().config.vms.at("web");
  changed.policy.health->probes = {Probe{.name = "app", .port = 80, .failures = 1}};
  apply({.upsert = {.vms = {{"web", changed}}}});
  tell(n2, GuestChecked{kWeb, watch(), "app", CheckOutcome::passed});
  REQUIRE(web().holders.at(host(n2)).answered.contains("app"));
  changed.policy.health->probes[0].port = 81;
  apply({.upsert = {.vms = {{"web", changed}}}});
  CHECK(web().holders.at(host(n2)).answered == std::set<std::string>{kAgentCheck});
}

TEST_CASE("controller: an order that nobody can follow is refused with its reason") {
  ClusterBuilder cluster = three_hosts().order("web", DesiredState::ignored);
  cluster.declaration("web").policy.group = "shop";
  ControllerBench bench(cluster);
  CHECK(bench.ask(VmCommand{"shop", VmOrderKind::stop, true, "", true}).message ==
        "every VM of shop is disabled: web");
  CHECK(bench.ask(VmCommand{"web", VmOrderKind::migrate, true, "n7"}).message ==
        "there is no node n7; known are n1, n2, n3");
  delete_web(bench);
  CHECK(bench.ask(VmCommand{"web", VmOrderKind::start}).message == "there is no VM web");
}

TEST_CASE_METHOD(ControllerBench, "controller: a stop that began before a disarm is waited for") {
  const ControlReply& reply = ask(VmCommand{"web", VmOrderKind::stop});
  ask(ClusterCommand{ClusterOrderKind::disarm});
  CHECK(reply.more);
  ends<DispatchStop>(n2, Outcome::done, absent);
  CHECK(reply.message == "web is stopped");
}

TEST_CASE_METHOD(ControllerBench, "controller: a shutdown that gets nowhere is not waited for") {
  const ControlReply& reply = ask(ClusterCommand{ClusterOrderKind::shutdown, "", true});
  REQUIRE(reply.more);
  SECTION("it is taken back") {
    ask(ClusterCommand{ClusterOrderKind::start});
    CHECK(reply.message == "the cluster is not shut down any more");
  }
  SECTION("a stop fails") {
    ends<DispatchStop>(n2, Outcome::unknown, running);
    CHECK_THAT(reply.message, Contains("libvirt says so; it is tried again"));
  }
  SECTION("the cluster is disarmed") {
    ask(ClusterCommand{ClusterOrderKind::disarm});
    CHECK_THAT(reply.message, Contains("disarmed"));
  }
  CHECK(reply.code == ReplyCode::refused);
}

TEST_CASE_METHOD(ControllerBench, "controller: a shutdown names no disabled VM that is off") {
  ask(VmCommand{"web", VmOrderKind::disable});
  becomes(n2, absent);
  CHECK_THAT(ask(ClusterCommand{ClusterOrderKind::shutdown, "", true}).message,
             Contains("the hosts may be switched off"));
}

TEST_CASE_METHOD(ControllerBench, "controller: a drain names who would go down with the host") {
  std::string line;
  SECTION("deleted") {
    delete_web(*this);
    line = "web: it was deleted, and nobody moves it";
  }
  SECTION("not stopped yet") {
    ask(VmCommand{"web", VmOrderKind::stop});
    ends<DispatchStop>(n2, Outcome::unknown, running);
    line = "web: it is to be stopped, and has not been yet";
  }
  SECTION("not declared") {
    becomes(n2, absent, StopCause::guest_shutdown);
    becomes(n2, running, StopCause::none, kStranger);
    line = "stranger: it is not declared, and nobody moves it";
  }
  const ControlReply& reply = ask(kDrain);
  CHECK(reply.code == ReplyCode::refused);
  CHECK(reply.message == "everybody has left n2 but:\n  " + line);
}

TEST_CASE_METHOD(ControllerBench, "controller: a drain is waited for until the host is resumed") {
  const ControlReply& reply = ask(kDrain);
  CHECK(reply.message == "leaving n2: web");
  ask(NodeCommand{"", NodeOrderKind::resume}, n2);  // without a name: the one that is asked
  CHECK(reply.message == "n2 is not drained any more");
}

TEST_CASE("controller: a drain does not speak of who stays on another host") {
  ClusterBuilder cluster = three_hosts();
  cluster.declaration("web").policy.migration = MigrationPolicy::never;
  ControllerBench bench(cluster);
  CHECK_THAT(bench.ask(kDrain).message, Contains("but:\n  web"));
  CHECK(bench.ask(NodeCommand{"n3", NodeOrderKind::drain, true, true})
            .message.starts_with("n3 is empty"));
}

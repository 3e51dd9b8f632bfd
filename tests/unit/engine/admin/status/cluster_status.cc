// Tests the states, reasons and alarms of `status` and `explain` (docs/reference/api.md).
#include "clusterd/engine/admin/status/cluster_status.h"

#include <algorithm>

#include "clusterd/model/api/names.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/reconfigure.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/reserve.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/storage.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace cluster_status_test {

namespace {

using namespace clusterd;
using namespace clusterd::notice;
using namespace clusterd::test;
using std::nullopt;
using std::chrono::minutes;
using std::chrono::seconds;
using Names = std::vector<std::string>;

template <class Status>
struct Shown {
  Status state;
  std::optional<Notice> reason;

  [[nodiscard]] bool has(Status wanted, NoticeCode code) const {
    return state == wanted && reason && reason->contains(code);
  }
  friend bool operator==(const Shown&, const Shown&) = default;
  friend std::ostream& operator<<(std::ostream& out, const Shown& shown) {
    return out << name_of(shown.state) << ": " << render(shown.reason);
  }
};
using Node = Shown<NodeStatus>;
using Vm = Shown<VmStatus>;

Notice both(const Notice& first, const Notice& second) {
  return several_reasons(std::vector{first, second});
}

// A cluster with the nodes n1 and n2 and the VM web. node() and vm() report n1 and web.
struct StatusBench {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").vm("web");
  ClusterState& state = cluster.state();
  NodeState& n1 = cluster.node_state("n1");
  VmState& web = cluster.vm_state("web");
  LocalView local{.quorate = true, .active = true};

  [[nodiscard]] StatusReport status() const { return report_status(state, local, state.time); }
  [[nodiscard]] Vm vm() const {
    const VmReport report = status().vms.at(0);
    return {report.state, report.reason};
  }
  [[nodiscard]] Node node() const {
    const NodeReport report = status().nodes.at(0);
    return {report.state, report.reason};
  }
  [[nodiscard]] Member& member() { return state.view.voters.at(NodeId(1)); }
  [[nodiscard]] ObservedState& observed() { return web.holders.at(cluster.host("n1")); }
  void open(VmOpKind kind, Cause cause) {
    web.operation = VmOperation{.id = {Epoch(3), LogIndex(9)},
                                .kind = kind,
                                .executor = cluster.host("n1"),
                                .cause = cause,
                                .deadline = state.time + minutes(1)};
    cluster.run("web", "n1");
    observed() = ObservedState{};
  }
  void stop_daemon() {
    state.view.voters.erase(NodeId(1));
    state.view.daemon_down.insert(NodeId(1));
  }
};

}  // namespace

TEST_CASE_METHOD(StatusBench, "status: a migrating VM has the progress of its current migration") {
  open(VmOpKind::migrate, Cause::migrate_command);
  VmOperation& operation = *web.operation;
  operation.migration = MigrationOperation{cluster.host("n2")};
  const Notice to_n2 = vm_migrating_to("n2", cause_migrate_command());
  const auto progress = [&] { return status().vms.at(0).migration_progress; };
  CHECK(vm() == Vm{VmStatus::migrating, to_n2});
  CHECK_FALSE(progress());
  const VmId id = cluster.vm_id("web");
  local.copies[id] = CopyProgress{operation.id, id, gib(4), gib(1)};
  CHECK(vm() == Vm{VmStatus::migrating, both(to_n2, migration_copy_progress(75, Bytes{gib(1)}))});
  CHECK(progress()->percent == 75);
  CHECK(progress()->remaining == gib(1));
  local.copies[id].op = {Epoch(3), LogIndex(8)};  // an earlier migration
  CHECK_FALSE(progress());
  local.copies[id].op = operation.id;
  operation.kind = VmOpKind::migrate_finish;
  CHECK_FALSE(progress());
}

TEST_CASE_METHOD(StatusBench, "status: each node state has its reason") {
  using enum NodeStatus;
  SECTION("online") {
    CHECK(node() == Node{online, nullopt});
  }
  SECTION("confirmed dead, but a member") {
    n1.dead[n1.boot] = {};
    CHECK(node() == Node{fenced_but_alive, node_cleaning_up_after_fence()});
    CHECK(status().alarms.at(0) == alarm_node_fenced_but_alive);
  }
  SECTION("replaced by another machine") {
    member().machine.uuid = numbered_uuid(2, 99);
    CHECK(node() == Node{replaced, node_has_new_machine("n1")});
    CHECK(status().alarms.at(0) == alarm_node_replaced);
  }
  SECTION("without a Hello") {
    member() = Member{};
    CHECK(node() == Node{joining, node_awaiting_hello()});
  }
  SECTION("joining") {
    member().phase = MemberPhase::joining;
    CHECK(node() == Node{joining, node_receiving_state()});
  }
  SECTION("demoted") {
    member().phase = MemberPhase::demoted;
    CHECK(node() == Node{daemon_down, node_not_acknowledging(vms_run_unmonitored())});
  }
  SECTION("without an inventory") {
    member().inventory_done = false;
    CHECK(node() == Node{joining, node_listing_vms()});
    n1.facts.problem = "libvirt is not reachable";
    CHECK(node() == Node{joining, external_message("libvirt is not reachable")});
  }
  SECTION("in maintenance") {
    n1.maintenance = true;
    CHECK(node() == Node{maintenance, node_drained_and_empty()});
    cluster.run("web", "n1");
    CHECK(node() == Node{maintenance, node_drained_with_vms(1)});
    cluster.vm("db", {.on = "n1"});
    CHECK(node() == Node{maintenance, node_drained_with_vms(2)});
  }
  SECTION("in quarantine") {
    n1.unclean_exits.assign(kUncleanExits, state.time);
    state.time = state.time + minutes(59);
    CHECK(node() == Node{online, node_in_quarantine(minutes(1), kUncleanExits)});
  }
  SECTION("drained and empty, so that its daemon may stay stopped") {
    n1.clean_shutdown = CleanShutdown{n1.boot, {}};
    n1.maintenance = true;
    stop_daemon();
    CHECK(node().has(offline, node_daemon_stopped));
  }
  SECTION("during and after a clean shutdown") {
    n1.clean_shutdown = CleanShutdown{n1.boot, {}};
    CHECK(node() == Node{offline, node_daemon_stopping()});
    state.view.voters.erase(NodeId(1));
    CHECK(node() == Node{offline, node_shut_down_must_rejoin()});
    n1.maintenance = true;
    CHECK(node() == Node{offline, node_shut_down()});
    n1.maintenance = false;
    stop_daemon();
    CHECK(node().has(daemon_down, node_daemon_overdue));
    n1.clean_shutdown->deadline = state.time + Duration(1);
    CHECK(node() == Node{offline, node_daemon_stopped(vms_run_unmonitored())});
  }
  SECTION("without a daemon") {
    state.view.voters.erase(NodeId(1));
    CHECK(node() == Node{lost, node_never_seen()});
    stop_daemon();
    CHECK(node() == Node{daemon_down, node_daemon_missing(vms_run_unmonitored())});
    n1.power = PowerOperation{.kind = PowerOpKind::fence};
    CHECK(status().operations.at(0).cause == cause_daemon_down("n1"));
  }
  SECTION("dead") {
    cluster.record_death("n1");
    const Notice confirmation = n1.dead.at(n1.boot).detail;
    CHECK(node() == Node{dead, confirmation});
    n1.power_on_due = n1.boot;
    CHECK(node() == Node{dead, node_powering_on(confirmation)});
  }
}

TEST_CASE_METHOD(StatusBench, "status: a lost node shows why it is not confirmed dead") {
  using enum NodeStatus;
  cluster.run("web", "n1").lose("n1");
  Loss& loss = *n1.loss;
  const auto with_command = [](const Notice& wait) { return fence_wait_confirm_dead(wait, "n1"); };
  CHECK(node() == Node{lost, with_command(fence_needs_operator("n1"))});
  state.config.fence_devices["bmc"].agent = "fence_test";
  cluster.node_declaration("n1").fencing = {{"bmc"}};
  SECTION("the next attempt is pending") {
    CHECK(node() == Node{lost, fence_waits_for_priority(seconds(8))});
    state.config.cluster.priority_delay = Duration(0);
    CHECK(node() == Node{lost, fence_attempt_pending(1)});
    loss.attempts = 1;
    loss.last_failure = external_message("timeout");
    CHECK(node() == Node{lost, with_command(fence_wait_after_failure(fence_attempt_pending(2),
                                                                     loss.last_failure))});
  }
  SECTION("it may be booting after a cold start") {
    loss.cold_start = true;
    CHECK(node() == Node{lost, fence_waits_for_boot(seconds(181))});
  }
  SECTION("a fence is in progress") {
    n1.power = PowerOperation{.kind = PowerOpKind::fence,
                              .target = {NodeId(1), loss.boot},
                              .executor = cluster.host("n2")};
    CHECK(node() == Node{fencing, fence_in_progress("n2", nullopt)});
    const OperationReport shown = status().operations.at(0);
    CHECK(shown.kind == OperationKind::fence);
    CHECK(shown.node == "n1");
    CHECK(shown.executor == "n2");
    CHECK(shown.cause == cause_node_lost("n1"));
    loss.manual = ManualFence::requested;
    CHECK(status().operations.at(0).cause == cause_fence_command);
  }
  SECTION("it holds no VM") {
    web.holders.clear();
    CHECK(node() == Node{lost, fence_not_needed("n1")});
    web.restraints.parked = true;
    state.shut_down = state.time;
    CHECK(node() == Node{lost, cluster_shut_down()});
  }
  SECTION("the cluster is disarmed, or its state is untrusted") {
    state.disarm = Disarm{};
    CHECK(node().has(lost, cluster_disarmed));
    state.untrusted_after = OpId{};
    CHECK(node().has(lost, state_not_accepted));
  }
}

TEST_CASE_METHOD(StatusBench, "status: the state of a VM on a node has its reason") {
  using enum VmStatus;
  cluster.run("web", "n1");
  SECTION("for each state of the domain") {
    const std::map<DomainState, Vm> expected{
        {DomainState::running, {running, nullopt}},
        {DomainState::paused, {paused, paused_externally()}},
        {DomainState::paused_io_error,
         {paused, both(paused_by_io_error(), io_error_will_resume())}},
        {DomainState::shutting_down, {stopping, vm_guest_shutting_down()}},
        {DomainState::crashed, {paused, vm_needs_restart(paused_by_guest_crash(), "web")}},
        {DomainState::absent, {unknown, vm_not_reported_yet()}}};
    for (const auto& [domain, shown] : expected) {
      observed().state = domain;
      CHECK(vm() == shown);
    }
  }
  SECTION("for each health") {
    const auto health = [&] { return status().vms.at(0).health; };
    observed().agent = false;
    CHECK(health() == Health::unchecked);
    observed().agent = true;
    CHECK(health() == Health::unchecked);
    cluster.declaration("web").policy.health.emplace().guest_agent.emplace();
    const Notice failure = external_message("probe web failed");
    observed().health = Health::unhealthy;
    observed().health_reason = failure;
    CHECK(health() == Health::unhealthy);
    CHECK(vm() == Vm{running, failure});
    cluster.declaration("web").policy.health->on_unhealthy = OnUnhealthy::alert;
    CHECK(vm() == Vm{running, vm_unhealthy_alert_only(failure)});
    observed().health = Health::degraded;
    CHECK(health() == Health::unproven);
    observed().passed_checks = {kAgentCheck};
    CHECK(health() == Health::degraded);
    cluster.lose("n1");
    CHECK(health() == Health::unknown);
  }
}

TEST_CASE_METHOD(StatusBench, "status: a running VM shows what affects it or is pending") {
  using enum VmStatus;
  cluster.run("web", "n1");
  SECTION("on a node without a daemon") {
    stop_daemon();
    CHECK(vm() == Vm{running, vm_daemon_down()});
  }
  SECTION("on a lost node, with reserved capacity") {
    cluster.lose("n1");
    const Notice lost =
        vm_node_unconfirmed("n1", fence_wait_confirm_dead(fence_needs_operator("n1"), "n1"));
    CHECK(vm() == Vm{unknown, vm_capacity_reserved(lost, "n2")});
  }
  SECTION("in a group") {
    cluster.declaration("web").policy.group = "shop";
    CHECK(status().vms.at(0).group == "shop");
  }
  SECTION("deleted, but still running") {
    web.definition.started_with = {gib(1), 1};
    web.tombstone = true;
    CHECK(vm() == Vm{running, nullopt});
  }
  SECTION("waiting for a dependent VM to stop") {
    cluster.vm("www", {.on = "n2", .start_after = {"web"}});
    cluster.command("web", DesiredState::stopped).command("www", DesiredState::stopped);
    cluster.vm_state("www").eligible_since = state.time;
    CHECK(vm() == Vm{running, vm_stops_after("www")});
  }
  SECTION("waiting to retry a migration") {
    web.migration = {.requested = MigrationRequest{},
                     .next = state.time + minutes(1),
                     .problem = external_message("no route")};
    CHECK(vm() == Vm{running, vm_relocation_waiting("n2", cause_migrate_command(),
                                                    relocation_backoff(web.migration.problem))});
  }
  SECTION("without its disk and without another node") {
    cluster.declaration("web").policy.on_io_error = OnIoError::relocate;
    observed() = ObservedState{.state = DomainState::paused_io_error};
    cluster.node_state("n2").maintenance = true;
    CHECK(vm().has(paused, vm_cannot_relocate));
    CHECK(vm().has(paused, cause_io_error));
    CHECK(vm().has(paused, excluded_maintenance));
  }
  SECTION("active twice") {
    cluster.node("n3").vm_state("web").holders[cluster.host("n3")] = ObservedState{};
    cluster.run("web", "n2");
    CHECK(vm() == Vm{duplicate, vm_active_twice(Names{"n1", "n2"})});
    CHECK(status().alarms.at(0) == alarm_vm_duplicate("web", vm().reason));
  }
  SECTION("declared with another size") {
    web.definition.started_with = {gib(1), 1};
    cluster.declaration("web").domain.size = {gib(2), 2};
    CHECK(vm() == Vm{running, vm_changes_need_restart(Names{"memory", "vcpu"})});
    web.definition.started_with = {gib(2), 2};
    CHECK(vm() == Vm{running, nullopt});
  }
}

TEST_CASE_METHOD(StatusBench, "status: an operation shows its cause, or why it is stuck") {
  using enum VmStatus;
  const std::map<Cause, Notice> causes{{Cause::desired, cause_desired()},
                                       {Cause::restart_in_place, cause_restart_in_place()},
                                       {Cause::relocation, cause_relocation()},
                                       {Cause::node_lost, cause_node_lost("n1")},
                                       {Cause::node_rebooted, cause_node_rebooted()},
                                       {Cause::restart_command, cause_restart_command()}};
  open(VmOpKind::start, Cause::preempted);
  CHECK(vm() == Vm{starting, cause_capacity_returned()});
  open(VmOpKind::stop, Cause::preempted);
  CHECK(vm() == Vm{stopping, cause_preempted()});
  for (const auto& [cause, reason] : causes) {
    open(VmOpKind::start, cause);
    CHECK(vm() == Vm{starting, reason});
    open(VmOpKind::stop, cause);
    CHECK(vm() == Vm{stopping, reason});
    CHECK(status().operations.at(0).cause == reason);
  }
  CHECK(status().operations.at(0).kind == OperationKind::stop);
  web.operation->unknown = true;
  const auto with_command = [](const Notice& reason) {
    return several_reasons(std::vector{reason, member_fence_by_hand("n1")});
  };
  CHECK(vm() == Vm{stuck, with_command(vm_operation_stuck("3.9", "n1", nullopt))});
  web.operation->detail = external_message("timeout");
  CHECK(vm() == Vm{stuck, with_command(vm_operation_stuck("3.9", "n1", web.operation->detail))});
  web.operation->unknown = false;
  state.time = state.time + minutes(2);
  CHECK(vm().state == stuck);
  CHECK(status().alarms.back() == alarm_vm_stuck("web", vm().reason));
}

TEST_CASE_METHOD(StatusBench, "status: a VM that is on no node shows why") {
  using enum VmStatus;
  SECTION("it is about to start") {
    CHECK(vm().has(pending, vm_about_to_start));
  }
  SECTION("it was stopped by a command") {
    cluster.command("web", DesiredState::stopped);
    CHECK(vm() == Vm{stopped, nullopt});
  }
  SECTION("its guest shut down") {
    web.guest_off = true;
    CHECK(vm() == Vm{stopped, vm_shut_down_by_guest("web")});
  }
  SECTION("the report of a member is missing") {
    web.awaiting.insert(cluster.host("n2").node);
    CHECK(vm() == Vm{pending, awaiting_member_report(report_pending("n2"), "web", "n2")});
  }
  SECTION("the view may not start VMs") {
    cluster.node("n3").node("n4").lose("n3").lose("n4");
    state.view.authority = Authority::restricted;
    CHECK(vm() == Vm{pending, too_few_daemons(Names{"n3", "n4"})});
  }
  SECTION("it has failed too often") {
    web.failures.given_up = true;
    web.failures.reason = external_message("crash");
    web.failures.next_try = state.time + minutes(5);
    const Notice backoff = start_backoff_exhausted(web.failures.reason, seconds(301));
    CHECK(vm() == Vm{failed, vm_capacity_reserved(backoff, "n1")});
  }
  SECTION("it waits for another VM") {
    cluster.vm("db");
    cluster.declaration("web").policy.start_after = std::set<std::string>{"db"};
    web.eligible_since = state.time;
    CHECK(status().vms.at(1).reason.value().contains(start_after_not_running));
  }
  SECTION("it fits on no node") {
    cluster.declaration("web").domain.size.memory = gib(500);
    const Notice memory =
        excluded_memory(Bytes{gib(500)}, Bytes{gib(64)}, Bytes{gib(436)}, nullopt);
    const std::vector nodes{node_exclusion_reason("n1", memory),
                            node_exclusion_reason("n2", memory)};
    CHECK(vm() == Vm{pending, placement_no_node(node_exclusion_list(nodes))});
  }
}

TEST_CASE_METHOD(StatusBench, "status: a VM that cannot start raises an alarm after a minute") {
  const auto alarmed = [&] {
    return std::ranges::any_of(status().alarms,
                               [](const Notice& alarm) { return alarm == alarm_vm_down; });
  };
  SECTION("if it has a node, only while it backs off") {
    CHECK_FALSE(alarmed());
    web.failures.next_try = state.time + minutes(2);
    CHECK(alarmed());
  }
  SECTION("if it fits on no node") {
    cluster.declaration("web").domain.size.memory = gib(500);
    CHECK(alarmed());
    web.eligible_since = state.time;
    CHECK_FALSE(alarmed());
    state.time = state.time + minutes(1);
    CHECK_FALSE(alarmed());
    state.time = state.time + Duration(1);
    CHECK(alarmed());
  }
  SECTION("but not while nodes may be booting after a cold start or `arm`") {
    cluster.declaration("web").domain.size.memory = gib(500);
    cluster.lose("n2");
    CHECK(alarmed());
    Loss& loss = *cluster.node_state("n2").loss;
    (GENERATE(true, false) ? loss.cold_start : loss.may_be_booting) = true;
    CHECK_FALSE(alarmed());
    state.time = state.time + state.config.cluster.startup_wait;
    CHECK(alarmed());
  }
  SECTION("but not while the cluster is disarmed, which has its own alarm") {
    cluster.declaration("web").domain.size.memory = gib(500);
    state.disarm = Disarm{};
    CHECK_FALSE(alarmed());
    CHECK(status().alarms.at(0) == cluster_disarmed);
  }
}

TEST_CASE_METHOD(StatusBench, "status: problems of fence devices and of libvirt raise alarms") {
  CHECK(status().alarms.at(0) == alarm_no_fence_device("n1"));
  state.config.fence_devices["bmc"].agent = "fence_test";
  for (const char* name : {"n1", "n2"}) cluster.node_declaration(name).fencing = {{"bmc"}};
  REQUIRE(status().alarms.empty());
  n1.device_status["bmc"] = {n1.boot, Power::on, {}, ""};
  CHECK(status().alarms.empty());
  CHECK(status().nodes.at(0).fence_devices.at(0).verified);
  n1.device_status["bmc"] = {n1.boot, Power::off, {}, ""};
  CHECK(status().alarms.at(0) == alarm_device_reports_off("bmc", "n1"));
  n1.device_status["bmc"] = {n1.boot, Power::unknown, {}, "timeout"};
  CHECK(status().alarms.at(0) == alarm_device_not_responding("bmc", "n1", "timeout"));
  n1.device_status["bmc"] = {n1.boot, Power::on, {}, ""};
  n1.device_status["bmc"].unreachable_from[NodeId(2)] = "timeout";
  CHECK(status().alarms.at(0) == alarm_device_unreachable("bmc", "n1", "n2", "timeout"));
  CHECK(status().nodes.at(0).fence_devices.at(0).unreachable_from == Names{"n2"});
  n1.device_status.clear();
  n1.facts.problem = "libvirt is not reachable";
  CHECK(status().alarms.at(0) ==
        alarm_node_cannot_start_vms("n1", external_message("libvirt is not reachable")));
}

TEST_CASE_METHOD(StatusBench, "status: failed heartbeats and a lost storage are different alarms") {
  state.config.cluster.storage_heartbeats["san"] = "/dev/san";
  cluster.node_declaration("n1").provides = {"san"};
  n1.storages["san"].problem = "read-only";
  CHECK(status().alarms.back() ==
        heartbeat_write_failed("n1", "san", external_message("read-only")));
  n1.storages["san"].lost = true;
  CHECK(status().alarms.back() == storage_lost("n1", "san", external_message("read-only")));
}

TEST_CASE_METHOD(StatusBench, "status: frequent reboots raise an alarm until the VM is deleted") {
  cluster.run("web", "n1");
  const auto before = status().alarms;
  for (std::uint64_t i = 1; i <= 3; ++i) {
    state.history[i] = {i, state.time, EventKind::vm_rebooted, {}, cluster.vm_id("web")};
  }
  CHECK(status().alarms.back() == alarm_vm_rebooting("web", 3));
  state.vms.clear();
  state.config.vms.clear();
  CHECK(status().alarms == before);
}

TEST_CASE_METHOD(StatusBench, "explain: the report has reasons, candidates and recent events") {
  cluster.run("web", "n1");
  web.failures.reason = external_message("QEMU exited");
  for (std::uint64_t i = 1; i <= 25; ++i) {
    state.history[i].sequence = i;
    if (i != 20) state.history[i].vm = cluster.vm_id("web");
  }
  local.active = false;
  local.waiting = external_message("no quorum");
  const ExplainReport report = explain_vm(state, local, "web", state.time).value();
  CHECK(report.vm.state == VmStatus::unknown);
  CHECK(report.reasons == std::vector{explain_not_synced(local.waiting),
                                      stale_not_synced("running"),
                                      explain_last_failure(web.failures.reason)});
  CHECK(report.nodes.at(0).reason == explain_last_seen_here);
  CHECK_FALSE(report.nodes.at(0).fits);
  CHECK_FALSE(report.nodes.at(1).reason);
  CHECK(report.nodes.at(1).fits);
  CHECK(report.history.size() == 20);
  CHECK(report.history.front().sequence == 5);
  CHECK(report.history.back().sequence == 25);
  CHECK_FALSE(explain_vm(state, local, "other", state.time));
  local.active = true;
  CHECK(explain_vm(state, local, "web", state.time)->nodes.at(0).reason == explain_runs_here);
}

TEST_CASE_METHOD(StatusBench, "explain: balancing is mentioned only while the VM is exempt") {
  cluster.run("web", "n1");
  state.config.cluster.balance.mode = BalanceMode::automatic;
  const auto reasons = [&] { return explain_vm(state, local, "web", state.time).value().reasons; };
  CHECK(reasons().empty());
  web.migration.cooldown_until = state.time + minutes(1);
  CHECK(reasons().at(0) == explain_not_balanced(balance_cooldown()));
}

TEST_CASE_METHOD(StatusBench, "status: a removed node is omitted unless it may still be active") {
  const NodeId id(1);
  cluster.record_death("n1");
  state.view.votes.erase(id);
  state.config.nodes.erase("n1");
  REQUIRE(status().nodes.size() == 1);
  CHECK(status().nodes.at(0).name == "n2");
  CHECK(explain_vm(state, local, "web", state.time).value().nodes.size() == 1);
  SECTION("in the nodelist") {
    state.view.votes[id] = 1;
  }
  SECTION("declared") {
    state.config.nodes["n1"] = {};
  }
  SECTION("not confirmed dead") {
    n1.dead.clear();
  }
  SECTION("in the ring") {
    state.view.daemon_down.insert(id);
  }
  SECTION("lost") {
    cluster.lose("n1");
  }
  SECTION("holding a VM") {
    cluster.run("web", "n1");
  }
  SECTION("holding a resource") {
    n1.resources["volume"] = {};
  }
  CHECK(status().nodes.size() == 2);
}

}  // namespace cluster_status_test

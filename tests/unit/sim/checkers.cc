// Negative controls: each of the simulator's checkers detects the violation that it exists for.
#include "tests/sim/checkers.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/balance.h"
#include "tests/sim/cluster.h"
#include "tests/sim/disks.h"
#include "tests/sim/load.h"
#include "tests/sim/rule_workload.h"
#include "tests/sim/run.h"
#include "tests/sim/workload.h"
#include "tests/support/catch.h"

namespace checkers_test {

using namespace clusterd;
using namespace clusterd::sim;

namespace {

struct Bench {
  SimEnv env{1};
  ClusterState state;
  DaemonView view{true, std::chrono::seconds(60), LocalView{}, &state, true, SimTime(0)};
  SimTime together{0};
  Checkers checkers{env, [this](NodeId) { return view; },
                    [this](NodeId, NodeId) { return together; }};

  Bench() {
    view.local.quorate = true;
    view.local.active = true;
    env.world.observe(checkers);
    for (std::uint32_t n = 1; n <= 3; ++n) {
      env.world.power_on(env.world.add(NodeId(n), {}), BootId{env.uuid()});
    }
  }
  SimHost& host(std::uint32_t n) { return env.world.host(NodeId(n)); }
  DispatchStart start(std::uint32_t index) {
    DispatchStart request;
    request.op = OpId{Epoch(1), LogIndex(index)};
    request.vm = vm_id(1);
    return request;
  }
  // Starts vm1 on a host and returns the violated rule, if any.
  std::string start_on(std::uint32_t n, std::uint32_t index) {
    checkers.on_start(host(n), start(index));
    return rule();
  }
  [[nodiscard]] std::string rule() const {
    return checkers.violation() ? checkers.violation()->rule : "";
  }
};

}  // namespace

TEST_CASE("checkers: F1 and F2 catch a takeover that would lose what a client has seen") {
  Bench bench;
  IncomingMigration secondary{.is_secondary = true, .synchronized = true};
  bench.checkers.on_takeover(bench.host(2), vm_id(1), secondary);
  REQUIRE(bench.rule().empty());
  const std::string fault = GENERATE("primary", "unsynchronized", "stale");
  if (fault == "primary") bench.env.world.domain_active(bench.host(1), vm_id(1), {});
  secondary.synchronized = fault != "unsynchronized";
  secondary.stale = fault == "stale";
  bench.checkers.on_takeover(bench.host(2), vm_id(1), secondary);
  CHECK(bench.rule() == (fault == "stale" ? "F2" : "F1"));
}

TEST_CASE("checkers: R43 catches a release that arrives while its owner has power") {
  Bench bench;
  for (std::uint32_t n = 1; n <= 3; ++n) SimDisks(bench.env, bench.host(n), bench.checkers).boot();
  const bool is_off = GENERATE(true, false);
  if (is_off) bench.env.world.power_off(bench.host(1));
  SimDisks sender(bench.env, bench.host(2), bench.checkers);
  sender.release_nfs({.mount = {.owner = bench.env.nfs.clients.at(NodeId(1)).owner}});
  sender.disconnect();
  while (bench.env.queue.step(std::chrono::seconds(1))) continue;
  CHECK(bench.env.nfs.releases == 1);
  CHECK(bench.rule() == (is_off ? "" : "R43"));
}

TEST_CASE("checkers: F2 catches a primary that leaves a valid secondary") {
  Bench bench;
  const OpId id{Epoch(1), LogIndex(4)};
  bench.state.vms[vm_id(1)].fault_tolerance.emplace().secondary = {
      .id = id, .phase = SecondaryPhase::synchronized};
  bench.checkers.on_disconnect(bench.host(1), vm_id(1), {id, NodeId(2)});
  CHECK(bench.rule() == "F2");
}

TEST_CASE("checkers: R36 catches an evacuation that stops a VM") {
  Bench bench;
  bench.checkers.on_stop(
      bench.host(1), {.op = {Epoch(1), LogIndex(1)}, .vm = vm_id(1), .cause = Cause::evacuation});
  CHECK(bench.rule() == "R36");
}

TEST_CASE("checkers: R36 catches an evacuation to a node with a condition") {
  Bench bench;
  bench.state.position.index = LogIndex(1);
  bench.state.nodes[NodeId(2)].conditions[{ConditionKind::cluster_link, "ring"}];
  VmOperation& operation = bench.state.vms[vm_id(1)].operation.emplace();
  operation.id = {bench.state.position.epoch, bench.state.position.index};
  operation.cause = Cause::evacuation;
  operation.migration.emplace().target.node = NodeId(2);
  bench.checkers.on_applied(NodeId(1), 1, bench.state);
  CHECK(bench.rule() == "R36");
}

TEST_CASE("checkers: V7 catches a migration whose result contradicts what happened") {
  Bench bench;
  const TaskId id{{Epoch(1), LogIndex(1)}};
  Task task{.id = id, .kind = TaskKind::migration, .subject = "vm1", .vm = vm_id(1)};
  task.status = TaskStatus{TaskActivity::running, "finishing", NodeId(2)};
  bench.state.position.index = LogIndex(1);
  bench.state.tasks.open.emplace(id, task);
  bench.checkers.on_applied(NodeId(1), 1, bench.state);
  CHECK_FALSE(bench.checkers.violation());
  const bool succeeds = GENERATE(false, true);
  task.result = TaskResult{succeeds ? TaskOutcome::succeeded : TaskOutcome::failed, {}};
  task.ended = task.since + Duration(1000);
  HistoryEvent& event = bench.state.history[1];
  event.at = *task.ended;
  event.kind = EventKind::migration_completed;
  event.vm = task.vm;
  bench.state.position.index = LogIndex(2);
  bench.state.tasks.open.clear();
  bench.state.tasks.ended.push_back(task);
  bench.checkers.on_applied(NodeId(1), 1, bench.state);
  CHECK(bench.rule() == "V7");
}

TEST_CASE("checkers: R38 catches a host that asks to be fenced without another doing better") {
  Bench bench;
  bench.view.responsive_for = std::chrono::minutes(1);
  bench.host(1).heartbeat_at = bench.host(1).heartbeat_resumed_at = -std::chrono::minutes(2);
  bench.checkers.on_exit_for_storage(bench.host(1));
  CHECK(bench.rule().empty());
  SECTION("its storage works") {
    bench.host(1).heartbeat_at = SimTime(0);
  }
  SECTION("no host has written since") {
    for (const auto& [id, host] : bench.env.world.hosts()) {
      bench.env.world.host(id).heartbeat_at = bench.host(1).heartbeat_at;
    }
  }
  bench.checkers.on_exit_for_storage(bench.host(1));
  CHECK(bench.rule() == "R38");
}

TEST_CASE("checkers: S1 catches a VM that is active twice") {
  Bench bench;
  bench.env.world.domain_active(bench.host(1), vm_id(1), {});
  bench.env.world.domain_active(bench.host(2), vm_id(2), {});
  CHECK(bench.rule().empty());
  bench.env.world.domain_active(bench.host(2), vm_id(1), {});
  CHECK(bench.rule() == "S1");
}

TEST_CASE("checkers: S1 counts a frozen host's VM, but not a dead host's") {
  Bench bench;
  bench.env.world.domain_active(bench.host(1), vm_id(1), {});
  bench.env.world.domain_active(bench.host(2), vm_id(2), {});
  bench.env.world.power_off(bench.host(1));
  bench.env.world.domain_active(bench.host(3), vm_id(1), {});
  CHECK(bench.rule().empty());
  bench.env.freeze(bench.host(2));
  bench.env.world.domain_active(bench.host(3), vm_id(2), {});
  CHECK(bench.rule() == "S1");
}

TEST_CASE("checkers: R31 catches an unrecorded disk switch, and a start with other disks") {
  Bench bench;
  SimHost& host = bench.host(1);
  bench.view.local.hypervisor_up = true;
  bench.state.vms[vm_id(1)].holders[{host.id, host.boot}];
  host.libvirt_failed_at = -std::chrono::minutes(1);
  bench.env.world.domain_active(host, vm_id(1), {.devices = {{"disk/vda", {{"/san/overlay"}}}}});
  bench.checkers.on_devices_changed(host, vm_id(1));
  CHECK(bench.rule().empty());
  if (GENERATE(false, true)) {
    REQUIRE(bench.env.queue.step(std::chrono::seconds(2)));
    CHECK(bench.rule() == "R31");
  } else {
    bench.env.world.domain_gone(host, vm_id(1));
    SimLatestDevices& latest = bench.env.world.latest_devices[vm_id(1)];
    if (GENERATE(false, true)) {
      latest.successors["/san/base"] = "/san/overlay";
    } else {
      latest.ejected["disk/vdb"] = "/san/data";
    }
    DispatchStart start = bench.start(1);
    start.xml = "<!--disk/vda=/san/base-->";
    bench.checkers.on_start(bench.host(2), start);
    CHECK(bench.rule() == "R31");
  }
}

TEST_CASE(
    "checkers: R31 catches a start that omits a switched disk, unless it was declared again") {
  Bench bench;
  ClusterState applied;
  applied.vms[vm_id(1)].name = "vm1";
  const auto declare = [&](const std::string& source) {
    DomainFacts& domain = applied.config.vms["vm1"].domain;
    domain.signatures["disk/vda"].source = source;
    bench.checkers.follow_declared_disks(applied);
  };
  SimLatestDevices& latest = bench.env.world.latest_devices[vm_id(1)];
  latest.host = {NodeId(1), bench.host(1).boot};
  latest.switched["disk/vda"] = {"/san/overlay"};
  declare("/san/base");
  const bool is_replaced = GENERATE(false, true);
  declare(is_replaced ? "/san/other" : "/san/base");
  CHECK(bench.start_on(2, 1) == (is_replaced ? "" : "R31"));
}

TEST_CASE("checkers: R34 catches the blocklisting of a running QEMU") {
  Bench bench;
  SimDisks disks(bench.env, bench.host(2), bench.checkers);
  bench.env.world.domain_active(bench.host(1), vm_id(1), {});
  disks.release({vm_id(1), {}, {{{}, "192.0.2.1:0/2"}}});
  CHECK(bench.rule().empty());
  disks.release({vm_id(1), {}, {{{}, "192.0.2.1:0/1"}}});
  CHECK(bench.rule() == "R34");
}

TEST_CASE("checkers: S2 catches a start while another host may still start the VM") {
  Bench bench;
  bench.host(1).grants[vm_id(1)] = bench.start(5).op;
  bench.host(1).starting[vm_id(1)] = bench.start(5).op;
  CHECK(bench.start_on(2, 6) == "S2");

  Bench revoked;
  revoked.host(1).starting[vm_id(1)] = revoked.start(5).op;
  CHECK(revoked.start_on(2, 6).empty());
}

TEST_CASE("checkers: S3 catches a daemon that acts without quorum or without an active view") {
  Bench idle;
  idle.view.local.active = false;
  idle.checkers.on_stop(idle.host(1), {});
  CHECK(idle.rule() == "S3");

  Bench minority;
  minority.view.local.quorate = false;
  CHECK(minority.start_on(1, 1) == "S3");

  Bench deaf;  // still assumes a quorum that Corosync withdrew a second ago
  deaf.view.reported_quorate = false;
  deaf.view.reported_for = std::chrono::seconds(1);
  DispatchPower fence;
  fence.kind = PowerOpKind::fence;
  fence.target = NodeId(2);
  deaf.checkers.on_power_request(deaf.host(1), fence);
  CHECK(deaf.rule() == "S3");

  Bench reader;
  reader.view.local.quorate = false;
  fence.kind = PowerOpKind::power_status;
  reader.checkers.on_power_request(reader.host(1), fence);
  CHECK(reader.rule().empty());
}

TEST_CASE("checkers: S4 catches a start without memory, and one that violates anti-affinity") {
  HardRules rules;
  rules.host_memory = 10;
  rules.memory = {{vm_id(1), 5}, {vm_id(2), 5}, {vm_id(3), 1}};
  rules.anti_affinity[vm_id(1)] = {vm_id(3)};
  const OpId op{Epoch(1), LogIndex(1)};

  Bench full;
  full.checkers.set_rules(rules);
  full.env.world.domain_active(full.host(2), vm_id(2), {DomainState::running, op, false});
  CHECK(full.start_on(2, 2).empty());
  full.host(2).starting[vm_id(3)] = full.host(2).grants[vm_id(3)] = op;
  CHECK(full.start_on(2, 3) == "S4");

  Bench apart;
  rules.host_memory = 0;
  apart.checkers.set_rules(rules);
  apart.env.world.domain_active(apart.host(2), vm_id(3), {});  // started manually
  CHECK(apart.start_on(2, 2).empty());
  apart.env.world.domain_gone(apart.host(2), vm_id(3));
  apart.env.world.domain_active(apart.host(2), vm_id(3), {DomainState::running, op, false});
  CHECK(apart.start_on(2, 3) == "S4");
}

TEST_CASE("checkers: S4 applies the memory limits in the order of the log") {
  HardRules rules;
  rules.host_memory = 10;
  rules.degraded_memory = 15;
  const auto [logged, memory, expected] = GENERATE(
      table<std::uint32_t, std::uint64_t, std::string>({{4, 5, ""}, {6, 5, "S4"}, {4, 8, "S4"}}));
  rules.memory = {{vm_id(1), memory}, {vm_id(2), 8}};
  Bench bench;
  bench.checkers.set_rules(rules);
  // The second start of vm2 may use degraded mode. It is executed before the start of vm1.
  for (const std::uint32_t index : {1U, 5U}) {
    DispatchStart restart = bench.start(index);
    restart.vm = vm_id(2);
    bench.checkers.on_start(bench.host(2), restart);
  }
  bench.host(2).starting[vm_id(2)] = bench.host(2).grants[vm_id(2)] = bench.start(5).op;
  CHECK(bench.start_on(2, logged) == expected);
}

TEST_CASE("checkers: S4 catches a start on a host that may never run the VM") {
  HardRules rules;
  rules.barred[vm_id(1)][NodeId(2)] = "lacks dmz";
  Bench bench;
  bench.checkers.set_rules(rules);
  CHECK(bench.start_on(1, 1).empty());
  CHECK(bench.start_on(2, 2) == "S4");
}

TEST_CASE("checkers: S4 derives its rules from the declarations and the hosts' capabilities") {
  SimOptions options;
  options.vms = 6;
  options.facts = [](std::uint32_t number, HostFacts& facts) {
    facts.machines = {number == 4 ? "pc-q35-7.2" : "pc-q35-9.0"};
    facts.cpu_models = {number == 4 ? "EPYC" : "EPYC-Milan"};
  };
  options.adjust = [](Declarations& all) {
    for (const char* node : {"n1", "n2", "n3"}) all.nodes.at(node).provides.insert("dmz");
    all.nodes.at("n4").exclusive = true;
    for (auto& [name, vm] : all.vms.edit_all()) {
      // All VMs except the last are allowed on the exclusive node n4.
      if (name != "vm6") vm.policy.placement->allow = {"n1", "n2", "n3", "n4"};
      vm.domain.virt_type = "kvm";
    }
    all.vms["vm1"].policy.requires_ = {"dmz"};
    all.vms["vm2"].domain.machine = "pc-q35-9.0";
    all.vms["vm3"].domain.cpu = {CpuMode::custom, "EPYC-Milan", "", true};
    all.vms["vm4"].policy.placement->avoid = {"n4"};
    all.vms["vm5"].policy.placement->allow = {"n1", "n2"};
  };
  const std::uint32_t number = GENERATE(range(1U, 7U));
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  DispatchStart request;
  request.op = OpId{Epoch(1), LogIndex(1)};
  request.vm = vm_id(number);
  SimHost& host = cluster.env().world.host(NodeId(4));
  for (const NodeId on : cluster.active_on(number)) {
    cluster.env().world.domain_gone(cluster.env().world.host(on), request.vm);
  }
  cluster.checkers().on_start(host, request);
  REQUIRE(cluster.violated());
  CHECK(cluster.checkers().violation()->rule == "S4");
}

TEST_CASE("checkers: B1 catches a second balancing migration within the cooldown") {
  Bench bench;
  HardRules rules;
  rules.balance_cooldown = Duration(60000);
  bench.checkers.set_rules(rules);
  const auto moved_at = [&](std::int64_t ms, Cause cause) {
    HistoryEvent event;
    event.at = ClusterTime{ms};
    event.kind = EventKind::migration_started;
    event.vm = vm_id(1);
    event.cause = cause;
    const std::uint64_t sequence = bench.state.next_event++;
    bench.state.history[sequence] = event;
    DispatchMigration request;
    request.op = OpId{Epoch(1), LogIndex(sequence)};
    request.vm = vm_id(1);
    request.target = NodeId(2);
    bench.checkers.on_migrate(bench.host(1), request);
    return bench.rule();
  };
  CHECK(moved_at(1000, Cause::balance).empty());
  CHECK(moved_at(2000, Cause::migrate_command).empty());
  CHECK(moved_at(61000, Cause::balance).empty());
  CHECK(moved_at(120999, Cause::balance) == "B1");
}

TEST_CASE("checkers: S6 catches a fence although too many hosts were lost recently") {
  DispatchPower fence;
  fence.kind = PowerOpKind::fence;
  fence.op = OpId{Epoch(1), LogIndex(1)};
  fence.target = NodeId(2);
  HardRules rules;
  rules.min_healthy_percent = 60;
  Bench bench;
  bench.checkers.set_rules(rules);
  Loss loss;
  loss.since = ClusterTime{1000};
  bench.state.nodes[NodeId(2)].loss = loss;
  bench.state.nodes[NodeId(2)].power.emplace().since = ClusterTime{2000};
  bench.checkers.on_power_request(bench.host(1), fence);  // one of three
  CHECK(bench.rule().empty());
  loss.since = ClusterTime{3000};  // after the fence was decided
  bench.state.nodes[NodeId(3)].loss = loss;
  fence.op.index = LogIndex(2);
  bench.checkers.on_power_request(bench.host(1), fence);
  CHECK(bench.rule().empty());
  bench.state.nodes[NodeId(2)].power->since = ClusterTime{4000};
  fence.op.index = LogIndex(3);
  bench.checkers.on_power_request(bench.host(1), fence);
  CHECK(bench.rule() == "S6");
}

TEST_CASE("checkers: R22 catches a default fence that ends a working guest") {
  DispatchPower fence;
  fence.kind = PowerOpKind::fence;
  fence.op = OpId{Epoch(1), LogIndex(1)};
  fence.target = NodeId(2);
  Bench bench;
  bench.state.nodes[NodeId(2)].daemon_down_since.emplace();
  SimDomain& guest = bench.host(2).domains[vm_id(1)];
  guest.agent = true;
  guest.state = DomainState::crashed;
  bench.checkers.on_power_request(bench.host(1), fence);
  CHECK(bench.rule().empty());
  guest.state = DomainState::running;
  fence.op.index = LogIndex(2);
  bench.checkers.on_power_request(bench.host(1), fence);
  CHECK(bench.rule() == "R22");
}

TEST_CASE("checkers: S6 catches self-fencing, fencing a group member, and a fencing loop") {
  DispatchPower fence;
  fence.kind = PowerOpKind::fence;
  fence.op = OpId{Epoch(1), LogIndex(1)};
  fence.target = NodeId(1);
  Bench own;
  own.checkers.on_power_request(own.host(1), fence);
  CHECK(own.rule() == "S6");

  Bench connected;
  fence.target = NodeId(2);
  connected.checkers.on_power_request(connected.host(1), fence);
  CHECK(connected.rule().empty());
  connected.together = std::chrono::minutes(1);
  fence.op.index = LogIndex(2);
  connected.checkers.on_power_request(connected.host(1), fence);
  CHECK(connected.rule() == "S6");

  Bench storm;
  for (std::uint64_t index = 1; index <= 40; ++index) {
    fence.op.index = LogIndex(index);
    storm.checkers.on_power_request(storm.host(1), fence);
  }
  CHECK(storm.rule() == "S6");
}

TEST_CASE("checkers: S7 catches a daemon whose epoch goes back") {
  ClusterState state;
  state.position = Position{Epoch(5), Epoch(5), LogIndex(17), Digest(77)};
  Bench bench;
  bench.checkers.on_applied(NodeId(1), 1, state);
  state.position.epoch = Epoch(4);
  bench.checkers.on_applied(NodeId(1), 2, state);  // a new process, after log truncation
  CHECK(bench.rule().empty());
  state.position.epoch = Epoch(3);
  bench.checkers.on_applied(NodeId(1), 2, state);
  CHECK(bench.rule() == "S7");
}

TEST_CASE("checkers: L2 catches a client that gets no reply from a running daemon") {
  SimCluster cluster(SimOptions{});
  REQUIRE(cluster.bootstrap() == "");
  const ClientId client = cluster.send(NodeId(1), VmCommand{"vm1", VmCommandKind::restart, true});
  CHECK_FALSE(cluster.unanswered().empty());
  cluster.run_for(std::chrono::minutes(1));
  CHECK(cluster.unanswered().empty());
  REQUIRE(cluster.reply_to(client) != nullptr);
  CHECK(cluster.reply_to(client)->code == ReplyCode::done);
  cluster.send(NodeId(2), VmCommand{"vm1", VmCommandKind::restart, true});
  cluster.node(2).kill_daemon();
  CHECK(cluster.unanswered().empty());
}

TEST_CASE("checkers: L2 catches a pending VM without a reason") {
  Bench bench;
  VmReport report;
  report.state = VmStatus::pending;
  report.reason = NoticeType<0>{{"some_reason"}}();
  bench.checkers.on_report(vm_id(1), report);
  report.state = VmStatus::running;  // it has just crashed
  report.reason.reset();
  bench.checkers.on_report(vm_id(1), report);
  CHECK(bench.rule().empty());
  report.state = VmStatus::pending;
  bench.checkers.on_report(vm_id(1), report);
  CHECK(bench.rule() == "L2");
}

TEST_CASE("checkers: S5 catches a different entry or state at the same position") {
  ClusterState state;
  state.position = Position{Epoch(1), Epoch(1), LogIndex(64), Digest(77)};
  Bench bench;
  bench.checkers.on_applied(NodeId(1), 1, state);
  bench.checkers.on_applied(NodeId(2), 1, state);
  CHECK(bench.rule().empty());
  ClusterState other = state;
  other.name = "different";
  bench.checkers.on_applied(NodeId(3), 1, other);
  CHECK(bench.rule() == "S5");

  Bench forked;
  forked.checkers.on_applied(NodeId(1), 1, state);
  state.position.chain = Digest(78);
  forked.checkers.on_applied(NodeId(2), 1, state);
  CHECK(forked.rule() == "S5");
}

TEST_CASE("checkers: L3 catches a log that grows as fast as the ring turns") {
  const auto rule_at = [](std::chrono::milliseconds pause) {
    Bench bench;
    for (std::uint64_t index = 1; index <= 2000; ++index) {
      bench.state.position = Position{Epoch(1), Epoch(1), LogIndex(index), Digest(index)};
      bench.env.queue.advance_to(bench.env.queue.now() + pause);
      bench.checkers.on_applied(NodeId(1), 1, bench.state);
    }
    return bench.rule();
  };
  CHECK(rule_at(std::chrono::milliseconds(100)).empty());
  CHECK(rule_at(std::chrono::milliseconds(1)) == "L3");
}

TEST_CASE("checkers: L1 catches a VM that should run and does not") {
  SimCluster cluster(SimOptions{});
  REQUIRE(cluster.bootstrap() == "");
  REQUIRE(cluster.unsettled().empty());
  // Remove the domain without notifying the daemons.
  SimHost& host = cluster.env().world.host(cluster.active_on(1).front());
  cluster.env().world.domain_gone(host, vm_id(1));
  CHECK_FALSE(cluster.unsettled().empty());
  cluster.env().world.domain_active(host, vm_id(1), {});
  CHECK(cluster.unsettled().empty());
}

TEST_CASE("checkers: L3 counts no activity in an idle cluster, and counts a restart") {
  SimCluster cluster(SimOptions{});
  REQUIRE(cluster.bootstrap() == "");
  const Activity before = cluster.checkers().activity();
  cluster.run_for(std::chrono::minutes(2));
  CHECK(cluster.checkers().activity() == before);
  cluster.node(cluster.active_on(1).front()).hypervisor().crash(vm_id(1));
  cluster.run_for(std::chrono::minutes(2));
  CHECK_FALSE(cluster.checkers().activity() == before);
}

TEST_CASE("checkers: R32 catches a start without the last write of a reported run") {
  Bench bench;
  const NodeBoot previous{NodeId(2), bench.host(2).boot};
  bench.state.nodes[previous.node].boot = previous.boot;
  bench.state.vms[vm_id(1)].last_host = previous;
  bench.env.world.firmware_promises[vm_id(1)] = {2, previous, {}};
  bench.host(1).firmware[vm_id(1)].version = 2;
  CHECK(bench.start_on(1, 1).empty());
  bench.host(1).firmware[vm_id(1)].version = 1;
  CHECK(bench.start_on(1, 2) == "R32");
}

TEST_CASE("checkers: R28 catches only the operations that were decided after a disarm") {
  Bench bench;
  bench.state.disarm = Disarm{};
  bench.state.disarm->index = LogIndex(7);
  CHECK(bench.start_on(1, 7).empty());
  CHECK(bench.start_on(1, 8) == "R28");
}

TEST_CASE("checkers: L4 catches a violation that is hidden, repairable or forever in repair") {
  SimOptions options;
  options.vms = 1;
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  ClusterState state = cluster.authority()->state();
  VmDeclaration& vm = state.config.vms["vm1"];
  vm.policy.placement->avoid = {name_of(cluster.active_on(1).front())};
  const std::vector<ViolationReport> listed{
      {"vm1", "n1", HardRule::avoid, Repair::impossible, notice::external_message("violated")}};
  vm.policy.migration = MigrationPolicy::never;
  check_remaining_violations(cluster, state, listed);
  REQUIRE_FALSE(cluster.violated());
  SECTION("the status does not list it") {
    check_remaining_violations(cluster, state, {});
  }
  SECTION("a migration would repair it") {
    state.config.vms["vm1"].policy.migration = MigrationPolicy::live;
    check_remaining_violations(cluster, state, listed);
  }
  SECTION("the migration does not end") {
    ApplyConfiguration change;
    change.base = state.config.version;
    VmPolicy& policy = (change.upsert.vms["vm1"] = vm).policy;
    policy.migration = MigrationPolicy::live;
    policy.migration_timeout = std::chrono::hours(1);
    cluster.node(cluster.active_on(1).front()).hypervisor().set_next_copy(std::chrono::hours(1));
    cluster.request(NodeId(1), change);
    finish_repairs(cluster);
  }
  REQUIRE(cluster.violated());
  CHECK(cluster.checkers().violation()->rule == "L4");
}

TEST_CASE("checkers: L1 catches balancing that oscillates") {
  SimOptions options;
  options.vms = 6;
  options.balance = std::chrono::minutes(1);
  options.node.measures_load = true;
  options.adjust = [](Declarations& all) {
    for (auto& [name, vm] : all.vms.edit_all()) vm.policy.placement.reset();
  };
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  for (const std::uint32_t vm : cluster.vms_of(1)) {
    cluster.env().world.demands[vm_id(vm)] = {options.node.size.total.vcpus * 900, 512};
  }
  std::size_t steps = 0;
  check_balancing_rests(cluster, [&](const auto& state, auto now, const auto& load) {
    ++steps;
    return next_balance_migration(state, now, load);
  });
  CHECK(steps > 1);
  REQUIRE_FALSE(cluster.violated());
  check_balancing_rests(cluster, [](const ClusterState& state, auto, const auto&) {
    MigrateVm migration;
    migration.vm = vm_id(1);
    const NodeId to(active_on(state.vms.at(vm_id(1)))->node == NodeId(1) ? 2 : 1);
    migration.to = {to, state.view.voters.at(to).boot};
    return std::optional(migration);
  });
  REQUIRE(cluster.violated());
  CHECK(cluster.checkers().violation()->rule == "L1");
}

TEST_CASE("simulator: the operator ends a drain if a late stop could leave a VM without a node") {
  SimOptions options;
  options.nodes = 2;
  options.vms = 1;
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap().empty());
  const bool was_stopped = GENERATE(false, true);
  if (was_stopped) {
    cluster.request(NodeId(1), VmCommand{"vm1", VmCommandKind::restart, true});
  }
  for (const char* node : {"n2", "n1"}) {
    cluster.request(NodeId(1), NodeCommand{node, NodeCommandKind::drain, true});
  }
  REQUIRE(cluster.settle(std::chrono::minutes(1)));
  REQUIRE(cluster.authority()->state().nodes.at(NodeId(1)).maintenance);
  Workload workload(cluster, 1);
  // Other drains remain, so that the final checks cover them.
  CHECK(workload.wind_up() == !was_stopped);
  workload.unblock();
  cluster.run_for(std::chrono::seconds(5));
  CHECK(workload.wind_up());
}

TEST_CASE("simulator: equal seeds give equal runs, and different seeds differ") {
  RunOptions options;
  options.seed = 7;
  options.duration = std::chrono::minutes(2);
  options.trace_lines = 100000;
  const RunResult first = run_seed(options);
  const RunResult second = run_seed(options);
  CHECK(first.fingerprint == second.fingerprint);
  CHECK(first.trace == second.trace);
  options.seed = 8;
  CHECK(run_seed(options).fingerprint != first.fingerprint);
}

}  // namespace checkers_test

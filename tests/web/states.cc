// Usage: web-states STATE [PORT]
// Serves the real web console for a synthetic cluster state that is too large or too brief for the
// lab. Prints the port, and runs until its standard input is closed.
#include <unistd.h>

#include <cstdio>
#include <functional>
#include <map>
#include <string>

#include "clusterd/adapters/http/http_server.h"
#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/codec/json_load.h"
#include "clusterd/codec/json_points.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/membership.h"
#include "clusterd/notices/vm.h"
#include "clusterd/notices/web.h"
#include "clusterd/runtime/state_cache.h"
#include "clusterd/web/site.h"
#include "tests/support/backup_records.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/mirror_records.h"
#include "tests/support/plan_records.h"

namespace {

using namespace clusterd;
using namespace clusterd::test;

constexpr std::int64_t kNow = 1'797'477'120'000;  // 2026-12-17T03:12:00Z

void add_event(ClusterState& state, std::int64_t ago_ms, EventKind kind, const Notice& what) {
  HistoryEvent event;
  event.sequence = state.next_event++;
  event.at = ClusterTime{kNow - ago_ms};
  event.kind = kind;
  event.notice = what;
  state.history[event.sequence] = event;
}

// Returns `workers` nodes with `vms` VMs each, and one spare node of the same size.
ClusterBuilder cluster_of(int workers, int vms) {
  ClusterBuilder cluster;
  ClusterState& state = cluster.state();
  state.name = state.config.cluster.name = "prod";
  state.time = ClusterTime{kNow};
  state.position.index = LogIndex(1);
  const auto room = gib(4) * static_cast<std::uint64_t>(vms);
  for (int i = 1; i <= workers; ++i) {
    cluster.node("n" + std::to_string(i), {.memory = room * 3 / 2, .vcpus = 256});
  }
  cluster.backup("n" + std::to_string(workers + 1), {.memory = room * 3 / 2, .vcpus = 256});
  for (int i = 0; i < workers * vms; ++i) {
    const std::string node = "n" + std::to_string(i / vms + 1);
    cluster.vm((i % 3 == 0   ? "web"
                : i % 3 == 1 ? "app"
                             : "db") +
                   std::to_string(i / 3 + 1),
               {.on = node, .memory = gib(4), .vcpus = 2});
  }
  std::vector<std::string> names;
  for (const auto& [id, node] : state.nodes) {
    names.push_back(node.name);
    state.config.nodes.at(node.name).fencing = {{"bmc-" + node.name}};
    assume_devices_work(state, id);
  }
  add_event(state, 90 * 60'000, EventKind::view_installed,
            notice::view_installed(12, names, std::nullopt));
  return cluster;
}

// Adds a storage with an unused volume, and a disk of db2 that has two snapshots.
void add_storage(ClusterBuilder& cluster) {
  ClusterState& state = cluster.state();
  state.feature_level = kVolumeSurveyLevel;
  state.config.storage["shared"].directory = "/srv/vms";
  for (const auto& [id, node] : state.nodes) {
    state.view.voters.at(id).feature_level = state.feature_level;
    state.volumes.surveys[id].revision = state.volumes.revision;
    PoolAccess& access = state.volumes.access[id]["shared"];
    access.size = gib(2000);
    access.free = gib(1160);
  }
  state.volumes.records[{"shared", "old1-vda"}] = {"/srv/vms/old1-vda.qcow2", "old1", gib(40)};
  const std::string disk = "rbd:vms/db2 at mon1.example.org,mon2.example.org";
  cluster.declaration("db2").domain.devices["disk/vda"].writes = disk;
  DiskSnapshot snapshot{"a1", "before-upgrade", "PostgreSQL 15 <b>", "user alice"};
  snapshot.date = ClusterTime{kNow - 3'600'000};
  snapshot.complete = snapshot.running = true;
  snapshot.disks["vda"] = {disk, gib(40)};
  const DiskSnapshot interrupted{"a2", "nightly", "", "root", ClusterTime{kNow - 600'000}};
  state.backups.snapshots.insert_or_assign(cluster.vm_id("db2"),
                                           std::vector{snapshot, interrupted});
}

// Every VM has the same ten points. The oldest one lacks a disk.
std::string synthetic_points() {
  RestorePointList list;
  for (int i = 0; i < 10; ++i) {
    list.points.push_back({.repository = "vault",
                           .id = "p" + std::to_string(i),
                           .time = ClusterTime{kNow - (10 - i) * 14'400'000LL},
                           .consistency = "quiesced",
                           .disks = {{.target = "vda"}}});
  }
  list.points.front().disks.push_back({.target = "vdb", .state = PointDiskState::missing});
  return points_json(list);
}

ClusterState healthy() {
  ClusterBuilder cluster = cluster_of(3, 3);
  add_storage(cluster);
  add_event(cluster.state(), 600'000, EventKind::vm_running, notice::vm_running("db2", "n2"));
  cluster.state().config.profiles["database"].labels.emplace()["team"] = "shop";
  cluster.declaration("web1").policy.labels.emplace()["team"] = "shop";
  cluster.declaration("web1").policy.migration = MigrationPolicy::never;
  cluster.declaration("web2").policy.labels.emplace()["team"] = "lab";
  VmDeclaration& vm = cluster.declaration("db2");
  vm.profile = "database";
  vm.domain.devices["disk/sda"].reads = {"/srv/images/tools.iso"};
  vm.domain.devices["interface/52:54:00:12:34:56"] = {};
  HealthPolicy& health = vm.policy.health.emplace();
  health.address = "192.0.2.17";
  health.guest_agent.emplace();
  health.probes = {{.name = "postgres", .port = 5432}};
  return cluster.build();
}

// Adds the details and the load of db2, as its node would share them.
ClusterState with_guest(ClusterState state, LocalView& local) {
  const VmId id = state.config.vms.at("db2").domain.uuid;
  const NodeId node = state.vms.at(id).holders.begin()->first.node;
  NodeGuests shared{state.view.voters.at(node).incarnation, {}};
  GuestDetails& guest = shared.guests[id];
  guest.generation = state.vms.at(id).generation;
  guest.addresses = {"192.0.2.17", "2001:db8::17"};
  guest.checks[kAgentCheck] = {CheckStatus::passing, ""};
  guest.checks["postgres"] = {CheckStatus::failing, "<b>connection refused</b>"};
  local.guests[node] = std::make_shared<const NodeGuests>(shared);
  LoadSamples samples;
  samples[node].expires = state.time + Duration(120000);
  samples[node].load.vms[id] = {1250, 3072};
  local.load = std::make_shared<const LoadSamples>(samples);
  return state;
}

// n1 was lost a moment ago, and is being fenced again after a failure.
void begin_fence(ClusterBuilder& cluster) {
  cluster.lose("n1");
  ClusterState& state = cluster.state();
  add_event(state, 1200, EventKind::node_lost, notice::node_lost("n1"));
  add_event(state, 1100, EventKind::fence_started, notice::fence_started("n1", "n2"));
  NodeState& node = cluster.node_state("n1");
  node.loss->attempts = 1;
  node.loss->last_failure = notice::fence_off_not_reported();
  node.power.emplace();
  node.power->id = {Epoch(13), LogIndex(2)};
  node.power->kind = PowerOpKind::fence;
  node.power->target = cluster.host("n1");
  node.power->executor = cluster.host("n2");
  node.power->since = ClusterTime{kNow - 1100};
  FailoverRecord& record = state.failovers[1];
  record.id = 1;
  record.ring = ClusterTime{kNow - 1200};
  record.view_installed = record.ring + Duration(12);
  record.fenced[cluster.node_id("n1")] = std::nullopt;
}

ClusterState lost() {
  ClusterBuilder cluster = cluster_of(3, 3);
  begin_fence(cluster);
  return cluster.build();
}

// The VM mail has failed, because it fits on no node.
void add_failed_vm(ClusterBuilder& cluster) {
  cluster.vm("mail", {.memory = gib(500)});
  cluster.vm_state("mail").failures.given_up = true;
}

// The reason names every node, so it is long.
ClusterState failed() {
  ClusterBuilder cluster = cluster_of(12, 3);
  add_failed_vm(cluster);
  return cluster.build();
}

// Many independent problems at once, in a cluster that uses every feature.
ClusterState outage(LocalView& local) {
  ClusterBuilder cluster = cluster_of(3, 3);
  add_storage(cluster);
  cluster.state().volumes.access[NodeId(3)]["shared"].problem = "/srv/vms is not mounted";
  add_mixed_backups(cluster);
  make_stale(add_mirror(cluster, "db3-vdb", "n3", "n4", "db3"), NodeId(4),
             ClusterTime{kNow - 90'000});
  cluster.vm("shop1");
  local.replication = add_standby_plan(cluster, {{"shop1", Duration(95'000)}}).replication;
  add_failed_vm(cluster);
  begin_fence(cluster);
  return cluster.build();
}

ClusterState duplicate() {
  ClusterBuilder cluster = cluster_of(3, 3);
  cluster.run("db2", "n3");
  add_event(cluster.state(), 4000, EventKind::vm_duplicate,
            notice::vm_duplicate("db2", "n2", "n3"));
  return cluster.build();
}

ClusterState backups() {
  ClusterBuilder cluster = cluster_of(3, 3);
  add_mixed_backups(cluster);
  return cluster.build();
}

// The mirror of db1 has a stale copy.
ClusterState mirrors() {
  ClusterBuilder cluster = cluster_of(2, 3);
  add_mirror(cluster, "app1-vda", "n1", "n2", "app1");
  make_stale(add_mirror(cluster, "db1-vdb", "n1", "n2", "db1"), NodeId(2),
             ClusterTime{kNow - 90'000});
  return cluster.build();
}

// web1 is protected, and db1 was started before it was declared as fault tolerant.
ClusterState pairs() {
  ClusterBuilder cluster = cluster_of(2, 3);
  cluster.vm_state("db1").fault_tolerance = FaultTolerance{.declared = true};
  VmState& vm = cluster.vm_state("web1");
  const NodeId second(2);
  vm.fault_tolerance = FaultTolerance{
      .declared = true,
      .run = ReplicableRun{.xml = "<domain/>"},
      .secondary = Secondary{.host = {second, cluster.state().nodes.at(second).boot},
                             .primary = vm.holders.begin()->first,
                             .generation = vm.generation,
                             .phase = SecondaryPhase::synchronized,
                             .measured = {.checkpoints_per_minute = 231, .paused_permille = 450},
                             .measured_at = ClusterTime{kNow}}};
  return cluster.build();
}

// The standby of a plan, of which one replica is late. Returns the reports in `local`.
ClusterState standby(LocalView& local) {
  ClusterBuilder cluster = cluster_of(2, 1);
  cluster.vm("orders").vm("shop1").vm("shop2");
  local.replication = add_standby_plan(cluster, {{"orders", Duration(3200)},
                                                 {"shop1", Duration(4100)},
                                                 {"shop2", Duration(95'000)}})
                          .replication;
  local.replication.at(cluster.vm_id("shop2")).error = "the journal is full";
  add_plan_test(cluster.state(), SiteTestOutcome::passed);
  return cluster.build();
}

// 10,000 VMs. Those of n1 have just been recovered, and some of them are unhealthy.
ClusterState large() {
  ClusterBuilder cluster = cluster_of(25, 400);
  ClusterState& state = cluster.state();
  FailoverRecord& record = state.failovers[1];
  record.id = 1;
  record.ring = ClusterTime{kNow - 60'000};
  record.view_installed = record.ring + Duration(20);
  record.fenced[cluster.node_id("n1")] = record.ring + Duration(510);
  record.done = true;
  std::int64_t number = 0;
  for (auto& [id, vm] : state.vms.edit_all()) {
    if (!vm.holders.contains(cluster.host("n1"))) continue;
    vm.holders.clear();
    cluster.run(vm.name, "n26");
    VmRecovery& recovery = record.vms[id];
    record.names[id] = vm.name;
    recovery.to = cluster.node_id("n26");
    recovery.planned = record.ring + Duration(520);
    recovery.active = record.ring + Duration(900 + 11 * ++number);
    recovery.guest = {RecoveryState::healthy, {}, *recovery.active + Duration(15'000)};
    add_event(state, 59'100 - 11 * number, EventKind::vm_running,
              notice::vm_running(vm.name, "n26"));
    if (number % 90 != 0) continue;
    vm.holders.begin()->second.health = Health::unhealthy;
    vm.holders.begin()->second.health_reason =
        notice::check_failed(notice::check_probe("http"), 3, "timed out");
  }
  cluster.record_death("n1");
  return cluster.build();
}

// An hour with one peak. Unless it is `complete`, it lacks the five minutes that n1 has recorded.
std::string synthetic_load(bool complete) {
  constexpr std::uint64_t kTypical[kLoadMetrics] = {400, 3 << 29, 900'000, 300'000, 40'000, 90'000};
  LoadGraph graph{
      .start = ClusterTime{kNow - kNow % 30'000 - 119 * 30'000}, .cpus = 2, .memory = gib(4)};
  for (std::size_t m = 0; m < kLoadMetrics; ++m) {
    for (std::size_t step = 0; step < kGraphSteps; ++step) {
      if (!complete && step >= 60 && step < 70) continue;
      const std::uint64_t tenths = step == 30 ? 25 : 10 + step * (m + 3) % 7 / 2;
      graph.load.curves[m][step] = kTypical[m] * tenths / 10;
    }
  }
  if (!complete) graph.missing.emplace("n1", notice::load_node_absent("n1"));
  return load_graph_json(graph);
}

// `alone`: the serving node, n2, has lost the other nodes and its quorum, so `state` is outdated.
int serve(ClusterState state, LocalView local, bool alone, const std::string& port) {
  auto loop = qb::MainLoop::create();
  if (!loop) return 1;
  local.in_view = local.hypervisor_up = true;
  local.quorate = local.active = !alone;
  local.node = NodeId(2);
  local.group = {NodeId(2)};
  state.settle();  // like a replica, so that the checks of the buttons share one copy
  local.detection = Duration(2200);
  StateCache cache(*loop.value(), [&] { return StateCache::Source{state, local, state.time}; });
  const auto snapshot = [&](const Bindings& bindings) { return cache.reader(bindings); };
  web::Site site("n2", snapshot, true);  // with the pages of the actions, but nothing executes them
  http::HttpServerOptions options;
  options.listen = "127.0.0.1:" + port;
  options.names = {"n1", "n2"};
  options.get_later = [](const HttpRequest& request, const PostHandler::Respond& respond) {
    if (request.path.starts_with("/api/") && request.path.ends_with("/load")) {
      respond({200, "application/json", synthetic_load(request.path.starts_with("/api/v1/nodes"))});
      return true;
    }
    if (request.path != "/api/v1/restore-points") return false;
    respond({200, "application/json", synthetic_points()});
    return true;
  };
  options.log = [](const std::string& line) { std::fprintf(stderr, "%s\n", line.c_str()); };
  const auto server = http::HttpServer::open(site, std::move(options));
  if (!server) {
    std::fprintf(stderr, "%s\n", server.error().message.c_str());
    return 1;
  }
  std::printf("%d\n", server.value()->port());
  std::fflush(stdout);
  const Status watched = loop.value()->add_fd(STDIN_FILENO, [&](FdEvent) { loop.value()->stop(); });
  if (!watched) return 1;
  loop.value()->run();
  return 0;
}

}  // namespace

int main(int count, char** arguments) {
  LocalView local;
  const std::map<std::string, std::function<ClusterState()>> states = {
      {"healthy", healthy},
      {"lost", lost},
      {"failed", failed},
      {"outage", [&] { return outage(local); }},
      {"duplicate", duplicate},
      {"backups", backups},
      {"mirrors", mirrors},
      {"pairs", pairs},
      {"large", large},
      {"alone", healthy},
      {"alone-in-outage", [&] { return outage(local); }},
      {"guest", [&] { return with_guest(healthy(), local); }},
      {"standby", [&] { return standby(local); }}};
  const auto wanted = states.find(count > 1 ? arguments[1] : "");
  if (wanted == states.end()) {
    std::fputs("usage: web-states STATE [PORT]\nThe states are:", stderr);
    for (const auto& state : states) std::fprintf(stderr, " %s", state.first.c_str());
    std::fputs("\n", stderr);
    return 2;
  }
  ClusterState state = wanted->second();
  return serve(std::move(state), local, wanted->first.starts_with("alone"),
               count > 2 ? arguments[2] : "0");
}

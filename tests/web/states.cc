// web-states STATE [PORT]: the web page of a cluster that is made up, for sizes and moments that a
// lab cannot show. Everything but the state is the real thing. Prints its port and serves until its
// standard input ends.
#include <unistd.h>

#include <cstdio>
#include <functional>
#include <map>
#include <string>

#include "clusterd/adapters/http/http_server.h"
#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/engine/protection.h"
#include "clusterd/runtime/mirror.h"
#include "clusterd/web/site.h"
#include "tests/support/cluster_builder.h"

namespace {

using namespace clusterd;
using namespace clusterd::test;

constexpr std::int64_t kNight = 1'797'477'120'000;  // 2026-12-17T03:12:00Z

void happened(ClusterState& state, std::int64_t ago_ms, EventKind kind, const std::string& text) {
  HistoryEvent event;
  event.sequence = state.next_event++;
  event.at = ClusterTime{kNight - ago_ms};
  event.kind = kind;
  event.text = text;
  state.history[event.sequence] = event;
}

// `workers` with `vms` each, and a backup node for the VMs of one of them.
ClusterBuilder cluster_of(int workers, int vms) {
  ClusterBuilder cluster;
  ClusterState& state = cluster.state();
  state.name = state.config.cluster.name = "prod";
  state.time = ClusterTime{kNight};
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
  for (const auto& [id, node] : state.nodes) {
    state.config.nodes.at(node.name).fencing = {{"bmc-" + node.name}};
    assume_devices_work(state, id);
  }
  happened(state, 90 * 60'000, EventKind::activated, "epoch 12: all nodes");
  return cluster;
}

ClusterState calm() {
  return cluster_of(3, 3).build();
}

ClusterState lost() {
  ClusterBuilder cluster = cluster_of(3, 3);
  cluster.lose("n1");
  ClusterState& state = cluster.state();
  happened(state, 1200, EventKind::node_lost, "n1 was lost");
  happened(state, 1100, EventKind::fence_started, "n2 fences n1");
  NodeState& node = cluster.node_state("n1");
  node.power.emplace();
  node.power->id = {Epoch(13), LogIndex(2)};
  node.power->kind = PowerOpKind::fence;
  node.power->target = cluster.host("n1");
  node.power->executor = cluster.host("n2");
  node.power->since = ClusterTime{kNight - 1100};
  FailoverRecord& record = state.failovers[1];
  record.id = 1;
  record.ring = ClusterTime{kNight - 1200};
  record.activated = record.ring + Duration(12);
  record.fenced[cluster.node_id("n1")] = std::nullopt;
  return cluster.build();
}

ClusterState duplicate() {
  ClusterBuilder cluster = cluster_of(3, 3);
  cluster.run("db2", "n3");
  happened(cluster.state(), 4000, EventKind::vm_duplicate, "db2 is active on n2 and n3");
  return cluster.build();
}

// One of them has just been recovered, and some of its VMs are ill.
ClusterState large() {
  ClusterBuilder cluster = cluster_of(15, 400);
  ClusterState& state = cluster.state();
  FailoverRecord& record = state.failovers[1];
  record.id = 1;
  record.ring = ClusterTime{kNight - 60'000};
  record.activated = record.ring + Duration(20);
  record.fenced[cluster.node_id("n1")] = record.ring + Duration(510);
  record.done = true;
  std::int64_t number = 0;
  for (auto& [id, vm] : state.vms) {
    if (!vm.holders.contains(cluster.host("n1"))) continue;
    vm.holders.clear();
    cluster.run(vm.name, "n16");
    VmRecovery& recovery = record.vms[id];
    record.names[id] = vm.name;
    recovery.to = cluster.node_id("n16");
    recovery.planned = record.ring + Duration(520);
    recovery.active = record.ring + Duration(900 + 11 * ++number);
    happened(state, 59'100 - 11 * number, EventKind::vm_running, vm.name + " runs on n16");
    if (number % 90 != 0) continue;
    vm.holders.begin()->second.health = Health::unhealthy;
    vm.holders.begin()->second.health_reason = "http: no answer within 5 s, three times";
  }
  cluster.prove_dead("n1");
  return cluster.build();
}

// `alone`: the serving node, n2, has lost the other nodes and its quorum, so `state` is outdated.
int serve(ClusterState state, bool alone, const std::string& port) {
  auto loop = MainLoop::create();
  if (!loop) return 1;
  LocalView local;
  local.in_view = local.hypervisor_up = true;
  local.quorate = local.active = !alone;
  local.group = {NodeId(2)};
  local.detection = Duration(2200);
  Mirror mirror(*loop.value(), [&] { return Mirror::Source{state, local, state.time}; });
  web::Site site("n2", [&] { return mirror.look(); });
  HttpServerOptions options;
  options.listen = "127.0.0.1:" + port;
  options.log = [](const std::string& line) { std::fprintf(stderr, "%s\n", line.c_str()); };
  const auto server = HttpServer::open(site, std::move(options));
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

int main(int count, char** words) {
  const std::map<std::string, std::function<ClusterState()>> states = {
      {"calm", calm},   {"lost", lost},  {"duplicate", duplicate},
      {"large", large}, {"alone", calm}};
  const auto wanted = states.find(count > 1 ? words[1] : "");
  if (wanted == states.end()) {
    std::fputs("usage: web-states calm|lost|duplicate|large|alone [PORT]\n", stderr);
    return 2;
  }
  return serve(wanted->second(), wanted->first == "alone", count > 2 ? words[2] : "0");
}

#include "tests/sim/storage_workload.h"

#include <algorithm>
#include <map>
#include <vector>

#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/disks/storage_health.h"
#include "tests/sim/nemesis.h"
#include "tests/sim/rule_workload.h"

namespace clusterd::sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

constexpr SimTime kFenceAndStartTime = seconds(45);
constexpr SimTime kLongestMigration = seconds(15);  // without faults

// Returns whether a fence of the node is certainly permitted, and all its VMs have another node.
bool may_give_up_node(const SimNode& authority, NodeId id) {
  const ClusterState& state = authority.state();
  const NodeState& node = state.nodes.at(id);
  const NodeDeclaration* declared = node_declaration(state, id);
  if (state.view.voters.size() < 3 || !may_start(state) || !state.mirrors.empty()) return false;
  if (state.config.cluster.min_healthy_percent != ClusterSettings().min_healthy_percent)
    return false;
  if (declared == nullptr || !node.facts.undeclared.empty()) return false;
  const bool by_device = !declared->fencing.empty() &&
                         is_off_trusted(node, declared->fencing.front().front(), node.boot);
  if (!by_device && !can_confirm_by_watchdog(state, id)) return false;
  if (!synced_vote_majority(state, id)) return false;
  return std::ranges::all_of(state.vms.on(id), [&](const auto& vm) {
    return should_run(vm.second) && active_on(vm.second) &&
           std::holds_alternative<Chosen>(
               find_destination(state, vm.first, std::nullopt, authority.cluster_time()));
  });
}

std::map<VmId, OpId> running_guests(const SimWorld& world) {
  std::map<VmId, OpId> guests;
  for (const auto& [id, host] : world.hosts()) {
    for (const auto& [vm, domain] : host.domains) guests[vm] = domain.started_by;
  }
  return guests;
}

void settle_after_hang(SimCluster& cluster) {
  cluster.run_for(seconds(90));
  if (!cluster.settle(minutes(30))) {
    // A VM that ran against an added rule may fit nowhere once it has stopped.
    RuleWorkload rules(cluster);
    for (int attempt = 0; attempt < 10 && !rules.wind_up(); ++attempt) {
    }
  }
  if (!cluster.settle(minutes(1)) && !cluster.violated()) {
    cluster.checkers().fail("L1", "after the storage returned: " + cluster.unsettled());
  }
  if (!cluster.violated()) finish_repairs(cluster);
}

}  // namespace

void Checkers::on_exit_for_storage(const SimHost& host) {
  // The log rejects the entry of a daemon that has only just thawed and is about to report.
  if (view_of_(host.id).responsive_for < seconds(5)) return;
  if (host.has_spare_copy) return;  // M9
  const SimTime now = env_.queue.now();
  const SimTime gap = SimTime(kHeartbeatTimeout) / 2;
  if (now - host.heartbeat_at < gap) {
    if (now - host.heartbeat_resumed_at < minutes(1)) return;
    return fail("R38", name_of(host.id) + " asks to be fenced although its storage works");
  }
  const bool is_alone = std::ranges::any_of(env_.world.hosts(), [&](const auto& other) {
    return other.second.heartbeat_at >= host.heartbeat_at + gap;
  });
  if (!is_alone) fail("R38", name_of(host.id) + " asks to be fenced although no host can write");
}

void Nemesis::storage_hangs(Prng& prng) {
  const bool everywhere = prng.chance(400);
  const NodeId one = any_node(prng).id();
  const SimTime repair = between(prng, seconds(1), seconds(200));
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    if (!everywhere && node.id() != one) continue;
    node.set_storage_hung(true);
    later(repair + between(prng, SimTime(0), seconds(20)),
          [&node] { node.set_storage_hung(false); });
  }
}

void check_hang_on_one_host(SimCluster& cluster, VmId vm) {
  const NodeId from = cluster.env().world.active_on(vm).at(0);
  const SimHost& host = cluster.env().world.host(from);
  const SimTime bound =
      SimTime(cluster.authority()->state().config.cluster.conditions.storage_loss_timeout) +
      kLongestMigration * std::ssize(host.domains) + kFenceAndStartTime;
  const auto is_possible = [&] {
    return cluster.authority() != nullptr && may_give_up_node(*cluster.authority(), from);
  };
  bool was_possible = is_possible();
  const std::uint64_t fences = cluster.checkers().activity().fences;
  cluster.node(from).set_storage_hung(true);
  const SimTime end = cluster.now() + bound;
  while (host.active(vm) && cluster.now() < end && !cluster.violated()) {
    cluster.run_for(seconds(5));
    // The VMs that leave first may take the room of the others.
    was_possible = was_possible && (cluster.checkers().activity().fences > fences || is_possible());
  }
  if (was_possible && host.active(vm)) {
    cluster.checkers().fail("R38", name_of(vm) + " still hangs on " + name_of(from));
  }
  cluster.node(from).set_storage_hung(false);
  settle_after_hang(cluster);
}

void check_hang_on_all_hosts(SimCluster& cluster, Prng& prng) {
  const std::uint64_t fences = cluster.checkers().activity().fences;
  const std::map<VmId, OpId> before = running_guests(cluster.env().world);
  std::vector<NodeId> hung;
  for (const auto& [id, host] : cluster.env().world.hosts()) hung.push_back(id);
  for (const NodeId id : hung) cluster.node(id).set_storage_hung(true);
  cluster.run_for(between(prng, seconds(60), seconds(200)));
  for (const NodeId id : hung) {
    cluster.env().queue.after(between(prng, SimTime(0), seconds(30)),
                              [&node = cluster.node(id)] { node.set_storage_hung(false); });
  }
  cluster.run_for(seconds(90));
  if (cluster.checkers().activity().fences != fences) {
    cluster.checkers().fail("R38", "a host was fenced although the storage hung on all hosts");
  }
  // A guest that balancing migrates runs on no host for a moment.
  cluster.run_until([&] { return running_guests(cluster.env().world).size() >= before.size(); },
                    seconds(5));
  const std::map<VmId, OpId> after = running_guests(cluster.env().world);
  for (const auto& [vm, start] : before) {
    if (!cluster.env().storage_users.contains(vm)) continue;
    if (after.contains(vm) && after.at(vm) == start) continue;
    cluster.checkers().fail("R38", name_of(vm) + " was restarted although all hosts hung");
  }
  settle_after_hang(cluster);
}

void StorageWorkload::check(Prng& /*prng*/) {
  Prng prng(cluster_.options().seed ^ 0x68616e67);
  const SimNode* authority = cluster_.authority();
  if (authority == nullptr || !prng.chance(600)) return;
  const ClusterState& state = authority->state();
  std::vector<VmId> watched;
  bool all_watched = true;
  for (const VmId& vm : cluster_.env().storage_users) {
    const std::vector<NodeId> nodes = cluster_.env().world.active_on(vm);
    if (nodes.empty()) continue;
    const bool has_heartbeat =
        state.vms.contains(vm) && storage_health(state, vm, nodes.front()) == StorageHealth::sound;
    if (has_heartbeat) watched.push_back(vm);
    all_watched = all_watched && has_heartbeat;
  }
  if (watched.empty()) return;
  if (all_watched && prng.chance(400)) return check_hang_on_all_hosts(cluster_, prng);
  check_hang_on_one_host(cluster_, watched[prng.below(watched.size())]);
}

}  // namespace clusterd::sim

#include "tests/sim/readiness.h"

#include <fmt/format.h>

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "tests/sim/nemesis.h"

namespace clusterd::sim {
namespace {

std::optional<SimNeedFault> need_fault_on(const SimEnv& env, NodeId node, NeedKind kind) {
  const auto found = env.need_faults.find({node, kind});
  return found == env.need_faults.end() ? std::nullopt : std::optional(found->second);
}

bool is_copy(std::optional<SimNeedFault> fault) {
  return fault == SimNeedFault::copy || fault == SimNeedFault::clone;
}

std::pair<NeedKind, SimNeedFault> draw_need_fault(Prng& prng) {
  if (prng.chance(150)) return {NeedKind::definition, SimNeedFault::missing};
  const NeedKind kind = prng.chance(500) ? NeedKind::bridge : NeedKind::writable_file;
  return {kind, static_cast<SimNeedFault>(prng.below(kind == NeedKind::bridge ? 2 : 3))};
}

Readiness true_readiness(const SimEnv& env, NodeId node, const Needs& needs) {
  Readiness worst = Readiness::ready;
  for (const auto& [key, need] : needs) {
    const auto fault = need_fault_on(env, node, need.kind);
    if (may_be_activated(need) && fault == SimNeedFault::missing) {
      worst = std::max(worst, Readiness::unknown);
      continue;
    }
    if (!fault || fault == SimNeedFault::isolated || fault == SimNeedFault::slow) continue;
    worst = std::max(worst, fault == SimNeedFault::hung   ? Readiness::unknown
                            : fault == SimNeedFault::copy ? Readiness::different_storage
                                                          : Readiness::failed);
  }
  return worst;
}

// With two sites, the content of the disks is simulated. A host then gets a copy of the storage by
// a reboot, because a process cannot be moved to other storage while it uses a disk.
void set_need_fault(SimCluster& cluster, SimNode& node, NeedKind kind, SimNeedFault fault) {
  const bool reboots =
      fault == SimNeedFault::copy && cluster.env().site != nullptr && node.host().powered;
  if (reboots) node.power_off();
  node.checker().set_fault(kind, fault);
  if (reboots) node.power_on();
}

void compare_readiness(SimCluster& cluster, VmId id) {
  const SimNode* authority = cluster.authority();
  if (authority == nullptr) return;
  const ClusterState& state = authority->state();
  const VmState& vm = state.vms.at(id);
  for (const NodeId node : cluster.active_nodes()) {
    if (is_quorum_node(state, node)) continue;  // it checks nothing
    const Readiness truth = true_readiness(cluster.env(), node, needs_of(state, vm));
    if (readiness_on(vm, node) == truth) continue;
    cluster.checkers().fail(
        "R33", fmt::format("{} is {} for {}, but is reported as {}", name_of(node),
                           yaml_value(truth), name_of(id), yaml_value(readiness_on(vm, node))));
  }
}

}  // namespace

ResourceChecker* SimChecker::connect(Post post) {
  post_ = std::move(post);
  return this;
}

void SimChecker::disconnect() {
  ++session_;
  repeats_ = false;
  watched_.clear();
  renewed_.clear();
}

void SimChecker::check(const CheckResources& request) {
  for (const Digest key : request.forget) watched_.erase(key);
  bool hangs = false;
  for (const Need& need : request.check) {
    const Digest key = key_of(need);
    Watched& watched = watched_[key];
    watched = {need, std::nullopt, watched.write};
    if (request.records.contains(key)) watched.write = request.records.at(key);
    hangs = hangs || need_fault_on(env_, host_.id, need.kind) == SimNeedFault::hung;
  }
  run_after(hangs ? SimTime(kResourceCheckTimeout) : env_.between(Duration(1), Duration(50)),
            false);
  if (!std::exchange(repeats_, true)) run_after(kResourceCheckInterval, true);
}

void SimChecker::set_fault(NeedKind kind, std::optional<SimNeedFault> fault, bool is_unnoticed) {
  is_unnoticed_ = is_unnoticed;
  env_.need_faults.erase({host_.id, kind});
  if (fault) env_.need_faults[{host_.id, kind}] = *fault;
  if (is_copy(fault) && !env_.use_records.empty()) {
    env_.use_records[host_.id] = env_.use_records.at(NodeId());
  }
  repeat_soon();
}

void SimChecker::repeat_soon() {
  if (!watched_.empty()) run_after(Duration(500), false);
}

void SimChecker::run_after(SimTime delay, bool repeats) {
  env_.on_host(host_, delay, [this, repeats, session = session_] {
    if (session != session_) return;
    ResourcesChecked event;
    for (auto& [key, watched] : watched_) {
      if (is_unnoticed_ && watched.reported) continue;
      const ResourceResult result = result_of(watched.need, std::exchange(watched.write, {}));
      if (std::exchange(watched.reported, result) != result) event.results[key] = result;
    }
    if (!event.results.empty()) post_(std::move(event));
    if (repeats) run_after(kResourceCheckInterval, true);
  });
}

ResourceResult SimChecker::result_of(const Need& need, std::optional<UseRecordWrite> write) {
  const auto fault = need_fault_on(env_, host_.id, need.kind);
  if (fault == SimNeedFault::hung) return {CheckCause::timeout};
  if (fault == SimNeedFault::missing) {
    return {need.kind == NeedKind::definition ? CheckCause::rejected : CheckCause::missing};
  }
  if (fault == SimNeedFault::no_uplink) return {CheckCause::no_uplink, "no link on eth0"};
  if (fault == SimNeedFault::slow) return {.validating = true};
  if (need.kind == NeedKind::bridge) return {.uplink = fault != SimNeedFault::isolated};
  if (!needs_same_storage(need)) return {};
  if (host_.storage_hung) return {CheckCause::timeout};
  // A copy includes the marker, but the marker has another inode there.
  const NodeId owner = is_copy(fault) ? host_.id : NodeId();
  if (renewed_.insert(owner).second) ++env_.marker_times[owner];
  ResourceResult result{
      .identity = StorageIdentity{
          .name = Digest(1),
          .inode = fault == SimNeedFault::copy ? owner.value + 1U : 1U,
          .changed = env_.marker_times[owner],
          .place = Digest(host_.id.value * 1000 + owner.value),
          .directory = kSimDirectory,
          .mount_length = static_cast<std::uint32_t>(std::string_view(kSimDirectory).size())}};
  if (env_.use_records.empty() || need.kind != NeedKind::writable_file) return result;
  UseRecord& stored = env_.use_records[owner][need.name];
  if (write && write->place == result.identity->place && write->record.written >= stored.written) {
    stored = write->record;
  }
  result.use = stored;
  return result;
}

void add_need(VmDeclaration& vm, NeedKind kind) {
  const std::string disk = kSimDisk + ("-" + name_of(vm.domain.uuid));
  vm.domain.needs.insert({kind, kind == NeedKind::bridge       ? kSimBridge
                                : kind == NeedKind::definition ? ""
                                                               : disk});
}

void draw_needs(SimOptions& sim) {
  // A separate generator leaves the other draws unchanged.
  Prng prng(sim.seed ^ 0x6e65656473);
  // The margin must keep no VM from starting, however full the hosts are.
  if (Prng(sim.seed ^ 0x6d617267696e).chance(150)) {
    const MemoryMargin margin{sim.vm_size.memory, sim.vm_size.memory / 8};
    sim.facts = [before = std::move(sim.facts), margin](std::uint32_t number, HostFacts& facts) {
      if (before) before(number, facts);
      facts.margin = margin;
    };
  }
  if (!prng.chance(300)) return;
  sim.adjust = [before = std::move(sim.adjust), drawn = prng.next()](Declarations& all) {
    if (before) before(all);
    Prng own(drawn);
    for (auto& [name, vm] : all.vms.edit_all()) {
      if (own.chance(500)) add_need(vm, NeedKind::bridge);
      if (own.chance(500)) add_need(vm, NeedKind::writable_file);
      if (!vm.domain.needs.empty()) add_need(vm, NeedKind::definition);
    }
  };
}

std::optional<StartError> need_fault(const SimEnv& env, VmId vm, NodeId node) {
  const auto kinds = env.needs.find(vm);
  if (kinds == env.needs.end()) return std::nullopt;
  for (const NeedKind kind : kinds->second) {
    if (need_fault_on(env, node, kind) != SimNeedFault::missing) continue;
    if (kind == NeedKind::definition) return StartError::unsupported;
    return kind == NeedKind::bridge ? StartError::network_unavailable
                                    : StartError::storage_unavailable;
  }
  return std::nullopt;
}

void NeedWorkload::plan(Schedule& schedule, SimTime begin, SimTime /*end*/) {
  // The disks of half of the runs have no records at first, as after an upgrade, and get them now.
  if (cluster_.options().seed % 2 == 0) cluster_.env().use_records.try_emplace(NodeId());
  if (cluster_.env().site == nullptr || cluster_.env().needs.empty()) return;
  schedule.add(begin, "outdated_storage", 0, [this](Prng&) {
    const std::uint32_t last = cluster_.options().nodes;
    if (!cluster_.vms_of(last).empty()) return;
    set_need_fault(cluster_, cluster_.node(last), NeedKind::writable_file, SimNeedFault::copy);
  });
}

void Nemesis::need_faults(Prng& prng) {
  if (cluster_.env().needs.empty()) return;
  SimNode& node = any_node(prng);
  const auto fault = draw_need_fault(prng);
  set_need_fault(cluster_, node, fault.first, fault.second);
  later(between(prng, Duration(1000), Duration(200000)),
        [&node, kind = fault.first] { node.checker().set_fault(kind, std::nullopt); });
}

void end_need_faults(SimCluster& cluster) {
  for (const auto& [where, fault] : std::exchange(cluster.env().need_faults, {})) {
    cluster.node(where.first).checker().set_fault(where.second, std::nullopt);
  }
}

void accept_shared_storage(SimCluster& cluster) {
  const SimNode* authority = cluster.authority();
  if (authority == nullptr) return;
  const ClusterState& state = authority->state();
  std::vector<VmCommand> commands;
  for (const auto& [id, vm] : state.vms) {
    const NodeId node = vm.holders.empty() ? authority->id() : vm.holders.begin()->first.node;
    if (readiness_on(vm, node) != Readiness::different_storage) continue;
    commands.push_back({vm.name, VmCommandKind::accept_storage, false, node_name(state, node)});
  }
  for (const VmCommand& command : commands) cluster.send(authority->id(), command);
}

void check_readiness(SimCluster& cluster, Prng& prng) {
  SimEnv& env = cluster.env();
  if (env.needs.empty() || cluster.violated()) return;
  accept_shared_storage(cluster);
  cluster.run_for(2 * kResourceCheckInterval);
  const VmId id = std::next(env.needs.begin(), std::ssize(env.needs) / 2)->first;
  const SimNode* authority = cluster.authority();
  if (authority == nullptr || !authority->state().vms.contains(id)) return;
  const VmState vm = authority->state().vms.at(id);
  const auto host = active_on(vm);
  if (!host || !should_run(vm) || vm.operation) return;
  // If a drain is waiting for capacity, the restarted VM could be left without a node.
  if (!plan_relocations(authority->state(), authority->cluster_time()).relocations.empty()) return;
  // A VM that leaves a node in degraded mode frees no room there, so its restart preempts another.
  const NodeCapacity capacity = capacity_of(authority->state(), host->node);
  if (capacity.memory_used > capacity.memory) return;
  const Needs needs = needs_of(authority->state(), vm);
  const bool has_disk =
      std::ranges::any_of(needs, [](const auto& need) { return needs_same_storage(need.second); });
  for (const NodeId node : cluster.active_nodes()) {
    if (node == host->node || prng.chance(300)) continue;
    const auto fault = draw_need_fault(prng);
    cluster.node(node).checker().set_fault(fault.first, fault.second);
  }
  cluster.run_for(Duration(10000));
  // A balancing migration makes the storage of its target the reference.
  const auto undisturbed = [&] {
    const SimNode* current = cluster.authority();
    return current != nullptr && current->state().vms.at(id).generation == vm.generation &&
           env.world.active_on(id) == std::vector{host->node};
  };
  if (undisturbed()) compare_readiness(cluster, id);
  if (has_disk && undisturbed()) {
    for (const NodeId node : cluster.active_nodes()) {
      cluster.node(node).checker().set_fault(NeedKind::writable_file, SimNeedFault::copy);
    }
    cluster.run_for(Duration(10000));
  }
  if (has_disk && undisturbed()) {
    const auto runs = [&] { return !env.world.active_on(id).empty(); };
    cluster.send(host->node, VmCommand{vm.name, VmCommandKind::restart, false});
    if (cluster.run_until([&] { return !runs(); }, Duration(600000)) &&
        cluster.run_until(runs, Duration(30000))) {
      cluster.checkers().fail("R33", name_of(id) + " was started from a copy of its disk");
    }
  }
  end_need_faults(cluster);
  cluster.run_for(Duration(10000));
  accept_shared_storage(cluster);
  if (!cluster.settle(std::chrono::minutes(30)) && !cluster.violated()) {
    cluster.checkers().fail("L1", "after the resources returned: " + cluster.unsettled());
  }
}

}  // namespace clusterd::sim

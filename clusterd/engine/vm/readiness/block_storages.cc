#include "clusterd/engine/vm/readiness/block_storages.h"

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/missing_heartbeats.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/model/config/block_heartbeats.h"

namespace clusterd {
namespace {

// Calls `visit(storage, disk)` for each disk of the VM that the heartbeats of a storage cover.
template <class Visit>
void for_each_block_disk(const ClusterState& state, const BlockHeartbeats& heartbeats,
                         const VmState& vm, Visit visit) {
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain == nullptr) return;
  for (const auto& [key, device] : domain->devices) {
    for (const Need& disk : device.needs) {
      if (const std::string name = heartbeats.storage_of(disk); !name.empty()) visit(name, disk);
    }
  }
}

// A LUN without an identifier is there, although the node cannot prove that it is the right one.
bool has_found(const ClusterState& state, const VmState& vm, const Need& disk, NodeId node) {
  if (is_check_pending(vm, node)) return false;
  const Digest key = key_of(disk);
  const NeedProblems& problems = vm.readiness.unready.get(node);
  const auto problem = std::ranges::find(problems, key, &NeedProblem::need);
  // A full list may omit the problem of this disk.
  const bool is_there = problem == problems.end() ? problems.size() < kMaxNeedProblems
                                                  : problem->cause == CheckCause::storage_unproven;
  // A device that a resource agent activates is not checked.
  return is_there && needs_of(state, vm).contains(key);
}

void add_node(ClusterState& state, const VmState& vm, const std::string& name, const Need& disk,
              NodeId node) {
  auto& all = state.block_storages;
  const auto known = all.find(name);
  if (known != all.end() && known->second.nodes.contains(node)) return;
  const bool is_new_pool = known == all.end() && disk.kind == NeedKind::network_disk;
  if (is_new_pool && has_most_rbd_pools(state)) return;
  if (!has_found(state, vm, disk, node)) return;
  if (is_new_pool) all[name].rbd = disk;
  all[name].nodes.insert(node);
}

// The storage's name already includes its monitors and its configuration file.
bool has_same_login(const Need& a, const Need& b) {
  using namespace need_detail;
  return std::ranges::all_of(std::array{kUser, kSecretUuid, kSecretUsage},
                             [&](const auto& key) { return a.detail(key) == b.detail(key); });
}

bool is_in_use(const VmState& vm) {
  return active_on(vm) || vm.operation;
}

// Gives each of these storages the credentials of a VM that has a disk there, unless one has the
// present ones. With `only_in_use`, stopped VMs do not count. Returns the storages without such a
// VM. Takes one pass over the VMs, which ends early if no credentials must change.
std::set<std::string> choose_credentials(ClusterState& state, std::set<std::string> open,
                                         bool only_in_use) {
  if (open.empty()) return open;
  const BlockHeartbeats heartbeats(state.config);
  std::map<std::string, Need> others;
  for (const auto& [id, vm] : std::as_const(state).vms) {
    if (only_in_use && !is_in_use(vm)) continue;
    for_each_block_disk(state, heartbeats, vm, [&](const std::string& name, const Need& disk) {
      if (!open.contains(name)) return;
      const auto& present = state.block_storages.at(name).rbd;
      if (present && !has_same_login(*present, disk)) {
        others.try_emplace(name, disk);
      } else {
        open.erase(name);
      }
    });
    if (open.empty()) break;
  }
  for (const auto& [name, disk] : others) {
    if (open.erase(name) != 0) state.block_storages.at(name).rbd = disk;
  }
  return open;
}

// Adds the pools with an unusable heartbeat for which the VM has other credentials.
void add_replaceable(const ClusterState& state, const VmId& id, std::set<std::string>& pools) {
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || !is_in_use(vm->second)) return;
  const DomainFacts* domain = effective_domain(state, vm->second);
  if (domain == nullptr) return;
  for (const auto& [key, device] : domain->devices) {
    for (const Need& disk : device.needs) {
      const auto pool = state.block_storages.find(rbd_storage(disk));
      if (pool == state.block_storages.end() || !pool->second.rbd) continue;
      if (!has_same_login(*pool->second.rbd, disk) && has_unusable_heartbeat(state, pool->first)) {
        pools.insert(pool->first);
      }
    }
  }
}

}  // namespace

void add_block_storages(ClusterState& state, const ReportReadiness& report, NodeId sender) {
  if (state.feature_level < 4) return;
  const BlockHeartbeats heartbeats(state.config);
  for (const auto& reported : report.vms) {
    const auto vm = std::as_const(state).vms.find(reported.first);
    if (vm == std::as_const(state).vms.end()) continue;
    for_each_block_disk(state, heartbeats, vm->second, [&](const auto& name, const Need& disk) {
      add_node(state, vm->second, name, disk, sender);
    });
  }
}

void find_block_storages(ClusterState& state) {
  if (state.feature_level < 4) return;
  const BlockHeartbeats heartbeats(state.config);
  for (const auto& vm : std::as_const(state).vms) {
    for_each_block_disk(state, heartbeats, vm.second, [&](const auto& name, const Need& disk) {
      for (const auto& node : state.nodes) add_node(state, vm.second, name, disk, node.first);
    });
  }
}

void replace_unusable_credentials(ClusterState& state, const Body& body) {
  if (state.block_storages.empty()) return;
  std::set<std::string> pools;
  if (const auto* report = std::get_if<ReportStorage>(&body)) {
    for (const auto& [name, status] : report->storages) {
      const bool is_unusable = !status.lost && !status.problem.empty();
      const auto pool = state.block_storages.find(name);
      if (is_unusable && pool != state.block_storages.end() && pool->second.rbd) pools.insert(name);
    }
  } else if (const auto* checked = std::get_if<ReportReadiness>(&body)) {
    for (const auto& reported : checked->vms) add_replaceable(state, reported.first, pools);
  } else if (const auto* start = std::get_if<StartVm>(&body)) {
    add_replaceable(state, start->vm, pools);
  }
  choose_credentials(state, std::move(pools), true);
}

bool prune_block_storages(ClusterState& state) {
  const bool was_full = has_most_rbd_pools(state);
  std::set<std::string> all;
  for (const auto& [name, storage] : state.block_storages) all.insert(name);
  for (const std::string& unused : choose_credentials(state, std::move(all), false)) {
    state.block_storages.erase(unused);
  }
  return was_full && !has_most_rbd_pools(state);
}

}  // namespace clusterd

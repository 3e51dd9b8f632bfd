#include "clusterd/engine/vm/readiness/block_storages.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/effective_domain.h"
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
  const auto is_pool = [](const auto& storage) { return storage.second.rbd.has_value(); };
  if (is_new_pool && std::cmp_equal(std::ranges::count_if(all, is_pool), kMaxSharedFileSystems)) {
    return;
  }
  if (!has_found(state, vm, disk, node)) return;
  if (is_new_pool) all[name].rbd = disk;
  all[name].nodes.insert(node);
}

// Returns a disk in the storage, which is `preferred` if possible. With `only_active`, the disks of
// stopped VMs do not count.
std::optional<Need> used_disk(const ClusterState& state, const std::string& storage,
                              const std::optional<Need>& preferred, bool only_active) {
  const BlockHeartbeats heartbeats(state.config);
  std::optional<Need> found;
  for (const auto& [id, vm] : state.vms) {
    if (only_active && !active_on(vm)) continue;
    for_each_block_disk(state, heartbeats, vm, [&](const std::string& name, const Need& disk) {
      if (name == storage && (!found || disk == preferred)) found = disk;
    });
    if (found && (!preferred || found == preferred)) break;
  }
  return found;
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

void replace_unusable_credentials(ClusterState& state) {
  for (auto& [name, storage] : state.block_storages) {
    if (!storage.rbd || !has_unusable_heartbeat(state, name)) continue;
    if (auto disk = used_disk(state, name, storage.rbd, true)) storage.rbd = std::move(disk);
  }
}

void prune_block_storages(ClusterState& state) {
  auto& all = state.block_storages;
  for (auto one = all.begin(); one != all.end();) {
    const auto disk = used_disk(state, one->first, one->second.rbd, false);
    if (disk && one->second.rbd) one->second.rbd = disk;
    one = disk ? std::next(one) : all.erase(one);
  }
}

}  // namespace clusterd

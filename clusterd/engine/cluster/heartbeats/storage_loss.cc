#include "clusterd/engine/cluster/heartbeats/storage_loss.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/hung_copies.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/model/config/block_heartbeats.h"

namespace clusterd {
namespace {

ClusterTime storage_changed_at(const ClusterState& state, NodeId node, const std::string& storage) {
  const auto& changes = state.nodes.at(node).storage_changes;
  const auto found = changes.find(storage);
  return found == changes.end() ? state.time : found->second.at;
}

// A node misses a heartbeat only if it has itself written kHeartbeatTimeout after the last one. A
// node that has merely not reported a problem yet is no such proof.
bool has_written_since(const ClusterState& state, NodeId writer, NodeId node,
                       const std::string& storage) {
  if (synced_member(state, writer) == nullptr) return false;
  const auto& reported = state.nodes.at(writer).storages;
  const auto status = reported.find(storage);
  return status != reported.end() && status->second.unseen.contains(node);
}

}  // namespace

bool uses_storage(const ClusterState& state, const VmState& vm, const std::string& storage) {
  if (vm.definition.disks.contains(storage)) return true;  // a mirror (hung_copies.h)
  if (is_automatic_storage(storage)) {
    return std::ranges::any_of(vm.readiness.storage.disks, [&](const auto& disk) {
      return disk.second.mount_point() == storage;
    });
  }
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return false;
  if (state.block_storages.contains(storage)) {
    for (const auto& [key, device] : effective_domain(vm, *declaration).devices) {
      for (const Need& disk : device.needs) {
        if (is_in_storage(state.config, disk, storage)) return true;
      }
    }
  }
  const auto* required = effective_value(state.config, *declaration, &VmPolicy::requires_);
  return required != nullptr && required->contains(storage);
}

const std::string* lost_storage(const ClusterState& state, const VmState& vm, NodeId node) {
  for (const auto& [name, status] : state.nodes.at(node).storages) {
    if (status.lost && uses_storage(state, vm, name)) return &name;
  }
  return hung_mirror_disk(state, vm, node);
}

std::vector<StorageLoss> storage_losses(const ClusterState& state, NodeId node) {
  std::vector<StorageLoss> losses = hung_copy_losses(state, node);
  for (const auto& [name, status] : state.nodes.at(node).storages) {
    if (!status.lost) continue;
    StorageLoss loss{name, {}, {}};
    std::optional<ClusterTime> available;
    for (const auto& [other, member] : state.view.members()) {
      if (!has_written_since(state, other, node, name)) continue;
      loss.writers.insert(other);
      keep_earliest(available, storage_changed_at(state, other, name));
    }
    const auto is_user = [&](const auto& vm) {
      return uses_storage(state, vm.second, loss.storage);
    };
    if (!available || std::ranges::none_of(state.vms.on(node), is_user)) continue;
    // After a failure of the storage itself, the nodes recover one by one. The last one gets the
    // whole timeout from the recovery of the first.
    const Duration wait = state.config.cluster.conditions.storage_loss_timeout - kFenceExitMargin;
    loss.due = std::max(storage_changed_at(state, node, name) + (wait - kHeartbeatTimeout),
                        *available + wait);
    losses.push_back(std::move(loss));
  }
  std::ranges::stable_sort(losses, {}, &StorageLoss::due);
  return losses;
}

std::optional<ClusterTime> storage_evacuation_time(const ClusterState& state, NodeId node) {
  if (state.config.cluster.conditions.on_storage_loss == OnStorageLoss::alert) return std::nullopt;
  const std::vector<StorageLoss> losses = storage_losses(state, node);
  return losses.empty() ? std::nullopt : std::optional(losses.front().due);
}

}  // namespace clusterd

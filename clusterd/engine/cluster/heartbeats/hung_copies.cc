#include "clusterd/engine/cluster/heartbeats/hung_copies.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/mirror_queries.h"

namespace clusterd {
namespace {

// Two intervals of the periodic read.
constexpr Duration kReadValidity{20000};

bool hangs_on(const Mirror& mirror, NodeId node) {
  const auto copy = mirror.copies.find(node);
  return copy != mirror.copies.end() && copy->second.hangs;
}

// A node that has merely not reported a hang yet is no proof that its copy works.
bool is_known_to_work(const ClusterState& state, NodeId node, const MirrorCopy& copy) {
  const bool has_just_read = copy.read_at && state.time <= *copy.read_at + kReadValidity;
  return has_just_read && copy.state == CopyState::current && synced_member(state, node) != nullptr;
}

}  // namespace

const std::string* hung_mirror_disk(const ClusterState& state, const VmState& vm, NodeId node) {
  for (const std::string& disk : vm.definition.disks) {
    const std::string* name = mirror_at(state.config, disk);
    const auto mirror = name == nullptr ? state.mirrors.end() : state.mirrors.find(*name);
    if (mirror != state.mirrors.end() && hangs_on(mirror->second, node)) return &disk;
  }
  return nullptr;
}

const std::string* hung_mirror(const ClusterState& state, NodeId node) {
  for (const auto& [name, mirror] : state.mirrors) {
    if (hangs_on(mirror, node)) return &name;
  }
  return nullptr;
}

std::vector<StorageLoss> hung_copy_losses(const ClusterState& state, NodeId node) {
  std::vector<StorageLoss> losses;
  const Duration wait = state.config.cluster.conditions.storage_loss_timeout - kFenceExitMargin;
  for (const auto& [name, mirror] : state.mirrors) {
    if (!hangs_on(mirror, node) || !mirror.vm) continue;
    const auto vm = state.vms.find(*mirror.vm);
    const auto is_here = [&](const auto& holder) { return holder.first.node == node; };
    if (vm == state.vms.end() || std::ranges::none_of(vm->second.holders, is_here)) continue;
    const std::string* disk = hung_mirror_disk(state, vm->second, node);
    for (const auto& [peer, copy] : mirror.copies) {
      if (disk == nullptr || peer == node || !is_known_to_work(state, peer, copy)) continue;
      // Disks that have hung together recover one by one, so the last gets the whole timeout.
      const ClusterTime since =
          std::max(mirror.copies.at(node).hang_changed_at, copy.hang_changed_at);
      losses.push_back({*disk, {peer}, since + wait});
    }
  }
  return losses;
}

}  // namespace clusterd

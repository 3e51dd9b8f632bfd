#include "clusterd/engine/vm/readiness/shared_file_systems.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/model/config/resources.h"

namespace clusterd {
namespace {

// The reference of a stopped VM also keeps the disks with which it is no longer declared.
bool is_current_disk(const ClusterState& state, const VmState& vm, Digest disk) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return false;
  const auto is_from_agent = [&](const std::string& name) {
    if (resources_of(state.config, *declaration).empty()) return false;
    return state.feature_level < 4 || !name.starts_with('/') ||
           path_activation(state.config, *declaration, name) != PathActivation::no;
  };
  return std::ranges::any_of(needs_of(state, vm), [&](const auto& need) {
    return needs_same_storage(need.second) && digest_of(need.second.name) == disk &&
           !is_from_agent(need.second.name);
  });
}

// Returns the directory of a disk in this file system, which is `preferred` if possible. With
// `only_active`, the disks of stopped VMs do not count.
std::optional<std::string> used_directory(const ClusterState& state, const std::string& mount,
                                          const std::string& preferred, bool only_active) {
  std::optional<std::string> found;
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [disk, identity] : vm.readiness.storage.disks) {
      if (identity.mount_point() != mount || (found && identity.directory != preferred)) continue;
      if ((only_active && !active_on(vm)) || !is_current_disk(state, vm, disk)) continue;
      if (identity.directory == preferred) return preferred;
      found = identity.directory;
    }
  }
  return found;
}

}  // namespace

void add_shared_file_systems(ClusterState& state, const VmState& vm, NodeId node) {
  auto& all = state.shared_file_systems;
  for (const auto& [disk, identity] : vm.readiness.storage.disks) {
    const std::string mount(identity.mount_point());
    if (!is_automatic_storage(mount)) continue;
    const auto known = all.find(mount);
    const bool is_new = known == all.end();
    if (is_new && all.size() == kMaxSharedFileSystems) continue;
    // The recorder cannot prove anything by itself, so the report of another node adds it too.
    if (!is_new && known->second.nodes.contains(node) &&
        known->second.nodes.contains(vm.readiness.storage.recorder.node)) {
      continue;
    }
    FlatSet<NodeId> proven;
    for (const auto& [other, unused] : state.nodes) {
      if (disk_readiness(state, vm, other) == Readiness::ready) proven.insert(other);
    }
    if (proven.size() < 2 || !is_current_disk(state, vm, disk)) continue;
    if (is_new) all[mount].directory = identity.directory;
    all[mount].nodes.insert(proven.begin(), proven.end());
  }
}

void move_unusable_heartbeats(ClusterState& state) {
  for (auto& [mount, shared] : state.shared_file_systems) {
    if (!has_unusable_heartbeat(state, mount)) continue;
    if (auto directory = used_directory(state, mount, shared.directory, true)) {
      shared.directory = std::move(*directory);
    }
  }
}

void prune_shared_file_systems(ClusterState& state) {
  auto& all = state.shared_file_systems;
  for (auto one = all.begin(); one != all.end();) {
    auto directory = used_directory(state, one->first, one->second.directory, false);
    if (directory) one->second.directory = std::move(*directory);
    one = directory ? std::next(one) : all.erase(one);
  }
}

}  // namespace clusterd

#include "clusterd/engine/cluster/heartbeats/missing_heartbeats.h"

#include <algorithm>
#include <set>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/model/config/heartbeat_gap.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/config.h"

namespace clusterd {
namespace {

// Returns the libvirt pools in which a VM has run from a block device.
std::set<std::string> known_block_pools(const ClusterState& state) {
  std::set<std::string> pools;
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [disk, identity] : vm.readiness.storage.disks) {
      const bool is_device = identity.scheme == IdentityScheme::wwid ||
                             identity.scheme == IdentityScheme::device_mapper;
      const DomainFacts* domain = is_device ? effective_domain(state, vm) : nullptr;
      if (domain == nullptr) continue;
      for (const auto& [key, device] : domain->devices) {
        for (const Need& need : device.needs) {
          if (need.kind != NeedKind::pool_volume || digest_of(need.name) != disk) continue;
          pools.insert(need.name.substr(0, need.name.find('/')));
        }
      }
    }
  }
  return pools;
}

bool lacks_heartbeat_lun(const Configuration& config, const std::string& name) {
  const auto pool = config.storage.find(name);
  return pool != config.storage.end() && !pool->second.luns.empty() &&
         pool->second.heartbeat.empty() && !config.cluster.storage_heartbeats.contains(name);
}

// Returns whether the VM runs outside the cluster, has this disk already, or lacks a heartbeat now.
bool is_in_use(const ClusterState& state, const HeartbeatGaps& present, const VmId& id,
               const Need& disk) {
  const auto vm = state.vms.find(id);
  const VmDeclaration* stored = vm == state.vms.end() ? nullptr : vm_declaration(state, vm->second);
  if (stored == nullptr) {
    return std::ranges::any_of(
        state.nodes, [&](const auto& node) { return node.second.facts.undeclared.contains(id); });
  }
  const DomainFacts& domain = effective_domain(vm->second, *stored);
  return present.find(*stored, domain) != nullptr ||
         std::ranges::any_of(domain.devices,
                             [&](const auto& one) { return one.second.needs.contains(disk); });
}

bool has_unwatched_pool(const ClusterState& state, const DomainFacts& domain) {
  return std::ranges::any_of(domain.devices, [&](const auto& device) {
    return std::ranges::any_of(device.second.needs, [&](const Need& disk) {
      const std::string pool = rbd_storage(disk);
      return !pool.empty() && disk.detail(need_detail::kWritable) == "yes" &&
             !state.block_storages.contains(pool);
    });
  });
}

bool has_disk_in(const Configuration& config, const DomainFacts& domain, const std::string& name) {
  return std::ranges::any_of(domain.devices, [&](const auto& device) {
    return std::ranges::any_of(device.second.needs,
                               [&](const Need& disk) { return is_in_storage(config, disk, name); });
  });
}

// A file system that only one node has needs no heartbeat.
bool has_unwatched_file_system(const ClusterState& state, const VmState& vm) {
  return vm.readiness.ready.size() >= 2 &&
         std::ranges::any_of(vm.readiness.storage.disks, [&](const auto& disk) {
           const std::string mount(disk.second.mount_point());
           return is_automatic_storage(mount) && !state.shared_file_systems.contains(mount);
         });
}

Notice missing_heartbeat(const Configuration& config, const VmDeclaration& vm, const Need& disk) {
  if (path_activation(config, vm, disk.name) != PathActivation::no) {
    return notice::config_network_disk_needs_heartbeat(disk.name);
  }
  for (const auto& [name, pool] : config.storage) {
    if (!is_in_storage(config, disk, name)) continue;
    return lacks_heartbeat_lun(config, name) ? notice::config_luns_need_heartbeat(name)
                                             : notice::config_disk_needs_requires(disk.name, name);
  }
  return disk.kind == NeedKind::writable_device
             ? notice::config_device_needs_heartbeat(disk.name)
             : notice::config_network_disk_needs_heartbeat(disk.name);
}

}  // namespace

bool has_most_rbd_pools(const ClusterState& state) {
  const auto is_pool = [](const auto& storage) { return storage.second.rbd.has_value(); };
  return std::cmp_equal(std::ranges::count_if(state.block_storages, is_pool),
                        kMaxSharedFileSystems);
}

std::vector<std::string_view> vms_without_heartbeat(const ClusterState& state) {
  if (state.feature_level < 4 || !needs_heartbeats(state.config)) return {};
  const bool has_most_pools = has_most_rbd_pools(state);
  const bool has_most_file_systems = state.config.cluster.automatic_heartbeats &&
                                     state.shared_file_systems.size() == kMaxSharedFileSystems;
  std::vector<std::string> unwatched_groups;
  for (const auto& [name, pool] : state.config.storage) {
    if (lacks_heartbeat_volume(state, name)) unwatched_groups.push_back(name);
  }
  if (!has_most_pools && !has_most_file_systems && unwatched_groups.empty() &&
      state.vms.in(VmSet::redefined).empty() && !may_have_heartbeat_gaps(state.config)) {
    return {};
  }
  const HeartbeatGaps gaps(state.config, known_block_pools(state));
  std::vector<std::string_view> names;
  for (const auto& [id, vm] : state.vms) {
    const VmDeclaration* declaration = vm_declaration(state, vm);
    if (declaration == nullptr || is_canary(state, id)) continue;
    const DomainFacts& domain = effective_domain(vm, *declaration);
    const auto is_used = [&](const auto& name) { return has_disk_in(state.config, domain, name); };
    const bool is_unwatched = std::ranges::any_of(unwatched_groups, is_used) ||
                              (has_most_pools && has_unwatched_pool(state, domain)) ||
                              (has_most_file_systems && has_unwatched_file_system(state, vm));
    if (gaps.find(*declaration, domain) != nullptr ||
        (is_unwatched && lacks_declared_heartbeat(state.config, *declaration))) {
      names.push_back(vm.name);
    }
  }
  return names;
}

bool may_miss_storage_loss(const ClusterState& state) {
  if (state.feature_level < 4 || !needs_heartbeats(state.config)) return false;
  for (const auto& [id, member] : state.view.members()) {
    for (const auto& storage : state.nodes.at(id).storages) {
      if (storage.second.lost || storage.second.problem.empty()) continue;
      const auto is_user = [&](const auto& vm) {
        return uses_storage(state, vm.second, storage.first);
      };
      if (std::ranges::any_of(state.vms.on(id), is_user)) return true;
    }
  }
  return !vms_without_heartbeat(state).empty();
}

std::vector<Finding> check_new_heartbeats(const ClusterState& state,
                                          const ChangeConfiguration& change,
                                          const Configuration& next) {
  if (state.feature_level < 4 || change.existed || !needs_heartbeats(next)) return {};
  std::vector<Finding> findings;
  for (const auto& [name, pool] : change.upsert.storage) {
    if (!lacks_heartbeat_lun(next, name) || lacks_heartbeat_lun(state.config, name)) continue;
    findings.push_back({"storage." + name, notice::config_luns_need_heartbeat(name)});
  }
  const HeartbeatGaps present(state.config);
  const HeartbeatGaps gaps(next);
  for (const auto& [name, vm] : change.upsert.vms) {
    const Need* disk = gaps.find(vm, vm.domain);
    const VmId& id = vm.domain.uuid;
    if (disk == nullptr || is_canary(state, id) || is_in_use(state, present, id, *disk)) continue;
    findings.push_back({"vms." + name, missing_heartbeat(next, vm, *disk)});
  }
  return findings;
}

}  // namespace clusterd

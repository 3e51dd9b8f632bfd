#include "clusterd/model/config/heartbeat_gap.h"

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/config.h"

namespace clusterd {
namespace {

bool is_mirrored(const Configuration& config, const std::string& device) {
  return device.starts_with("/dev/drbd") || mirror_at(config, device) != nullptr;
}

// Only the VM's node finds such a disk, so it gets no automatic heartbeat. An unknown agent, which
// may have nothing to do with storage, is not assumed to provide a file.
bool is_activated(const Configuration& config, const VmDeclaration& vm, const Need& need) {
  if (need.kind == NeedKind::writable_device) {
    return path_activation(config, vm, need.name) != PathActivation::no &&
           !is_mirrored(config, need.name);
  }
  return need.kind == NeedKind::writable_file &&
         path_activation(config, vm, need.name) == PathActivation::yes;
}

bool mounts_mirror(const Configuration& config, const VmDeclaration& vm) {
  return std::ranges::any_of(resources_of(config, vm), [&](const std::string& name) {
    const auto resource = config.resources.find(name);
    if (resource == config.resources.end()) return false;
    const auto device = resource->second.parameters.find("device");
    return device != resource->second.parameters.end() && is_mirrored(config, device->second);
  });
}

bool is_block_storage(const Configuration& config, const Need& need,
                      const std::set<std::string>& block_pools) {
  if (need.kind == NeedKind::writable_device) return !is_mirrored(config, need.name);
  const bool is_block = need.kind == NeedKind::network_disk ||
                        (need.kind == NeedKind::pool_volume &&
                         block_pools.contains(need.name.substr(0, need.name.find('/'))));
  return is_block && need.detail(need_detail::kWritable) == "yes";
}

}  // namespace

bool lacks_declared_heartbeat(const Configuration& config, const VmDeclaration& vm) {
  const PlacementRules* rules = effective_value(config, vm, &VmPolicy::placement);
  if (rules != nullptr && rules->allow.size() == 1) return false;
  const auto* required = effective_value(config, vm, &VmPolicy::requires_);
  return required == nullptr || std::ranges::none_of(*required, [&](const std::string& name) {
           const auto provides = [&](const auto& node) {
             return node.second.provides.contains(name);
           };
           return config.cluster.storage_heartbeats.contains(name) ||
                  std::ranges::count_if(config.nodes, provides) == 1;
         });
}

bool needs_heartbeats(const Configuration& config) {
  return config.nodes.size() > 1 &&
         config.cluster.conditions.on_storage_loss != OnStorageLoss::alert;
}

bool may_have_heartbeat_gaps(const Configuration& config) {
  if (!config.resources.empty()) return true;
  const auto may_be_block = [](const Need& need) {
    return need.kind == NeedKind::writable_device || need.kind == NeedKind::network_disk ||
           need.kind == NeedKind::pool_volume;
  };
  for (const auto& [name, vm] : config.vms) {
    for (const auto& [key, device] : vm.domain.devices) {
      if (std::ranges::any_of(device.needs, may_be_block)) return true;
    }
  }
  return false;
}

const Need* HeartbeatGaps::find(const VmDeclaration& vm, const DomainFacts& domain) const {
  for (const auto& [key, device] : domain.devices) {
    for (const Need& need : device.needs) {
      const bool is_uncovered = is_activated(config_, vm, need)
                                    ? !mounts_mirror(config_, vm)
                                    : is_block_storage(config_, need, block_pools_) &&
                                          heartbeats_.storage_of(need).empty();
      if (is_uncovered) return lacks_declared_heartbeat(config_, vm) ? &need : nullptr;
    }
  }
  return nullptr;
}

std::optional<Notice> heartbeat_gap(const Configuration& config,
                                    const std::set<std::string>& block_pools) {
  if (!needs_heartbeats(config)) return std::nullopt;
  const HeartbeatGaps gaps(config, block_pools);
  std::vector<std::string_view> names;
  for (const auto& [name, vm] : config.vms) {
    if (gaps.find(vm, vm.domain) != nullptr) names.push_back(name);
  }
  if (names.empty()) return std::nullopt;
  return notice::config_heartbeat_missing(abbreviated_list(std::move(names)));
}

}  // namespace clusterd

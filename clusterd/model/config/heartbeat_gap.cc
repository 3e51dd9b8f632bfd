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

bool writes_block_storage(const Configuration& config, const VmDeclaration& vm,
                          const std::set<std::string>& block_pools) {
  const auto is_block_storage = [&](const Need& need) {
    const bool is_written = need.detail(need_detail::kWritable) == "yes";
    if (need.kind == NeedKind::network_disk) return is_written;
    if (need.kind == NeedKind::pool_volume) {
      return is_written && block_pools.contains(need.name.substr(0, need.name.find('/')));
    }
    return need.kind == NeedKind::writable_device && mirror_at(config, need.name) == nullptr &&
           path_activation(config, vm, need.name) == PathActivation::no;
  };
  return std::ranges::any_of(vm.domain.devices, [&](const auto& device) {
    return std::ranges::any_of(device.second.needs, is_block_storage);
  });
}

bool lacks_heartbeat(const Configuration& config, const VmDeclaration& vm) {
  const PlacementRules* rules = effective_value(config, vm, &VmPolicy::placement);
  if (rules != nullptr && rules->allow.size() == 1) return false;
  const auto* required = effective_value(config, vm, &VmPolicy::requires_);
  return required == nullptr || std::ranges::none_of(*required, [&](const std::string& name) {
           return config.cluster.storage_heartbeats.contains(name);
         });
}

}  // namespace

std::optional<Notice> heartbeat_gap(const Configuration& config,
                                    const std::set<std::string>& block_pools) {
  if (config.nodes.size() < 2) return std::nullopt;
  if (config.cluster.conditions.on_storage_loss == OnStorageLoss::alert) return std::nullopt;
  std::vector<std::string_view> names;
  for (const auto& [name, vm] : config.vms) {
    if (writes_block_storage(config, vm, block_pools) && lacks_heartbeat(config, vm)) {
      names.push_back(name);
    }
  }
  if (names.empty()) return std::nullopt;
  return notice::config_heartbeat_missing(abbreviated_list(std::move(names)));
}

}  // namespace clusterd

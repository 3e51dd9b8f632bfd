#include "clusterd/model/config/mirror_queries.h"

#include <algorithm>
#include <charconv>

namespace clusterd {
namespace {

constexpr std::string_view kDrbdDevice = "/dev/drbd";
constexpr std::string_view kDrbdByName = "/dev/drbd/by-res/";

}  // namespace

std::string mirror_device(const MirrorDeclaration& mirror) {
  return std::string(kDrbdDevice) + std::to_string(mirror.minor);
}

const std::string* mirror_at(const Configuration& config, std::string_view path) {
  if (!path.starts_with(kDrbdDevice)) return nullptr;
  if (path.starts_with(kDrbdByName)) {
    path.remove_prefix(kDrbdByName.size());
    if (path.ends_with("/0")) path.remove_suffix(2);
    const auto found = config.mirrors.find(std::string(path));
    return found == config.mirrors.end() ? nullptr : &found->first;
  }
  std::uint32_t number = 0;
  std::from_chars(path.data() + kDrbdDevice.size(), path.data() + path.size(), number);
  for (const auto& [name, mirror] : config.mirrors) {
    if (mirror.minor == number && mirror_device(mirror) == path) return &name;
  }
  return nullptr;
}

std::set<std::string> mirrors_of(const Configuration& config, const Devices& devices) {
  std::set<std::string> names;
  if (config.mirrors.empty()) return names;
  const auto add = [&](const std::string& source) {
    if (const std::string* name = mirror_at(config, source)) names.insert(*name);
  };
  for (const auto& [key, device] : devices) {
    add(device.writes);
    std::ranges::for_each(device.reads, add);
  }
  return names;
}

const std::string* raw_mirror_of(const Configuration& config, const DeviceFacts& device) {
  const bool has_header = std::ranges::any_of(device.needs, [](const Need& need) {
    return need.details.contains(need_detail::kFormat) ||
           need.details.contains(need_detail::kDecrypts);
  });
  return has_header ? nullptr : mirror_at(config, device.writes);
}

bool has_probed_backing(const DeviceFacts& device) {
  return std::ranges::any_of(device.needs, [](const Need& need) {
    return need.details.contains(need_detail::kProbedFormat);
  });
}

bool has_copy_on(const MirrorDeclaration& mirror, const std::string& node) {
  return std::ranges::count(mirror.nodes, node) != 0;
}

std::optional<std::set<std::string>> nodes_with_copies(const Configuration& config,
                                                       const Devices& devices) {
  std::optional<std::set<std::string>> nodes;
  for (const std::string& name : mirrors_of(config, devices)) {
    const MirrorDeclaration& mirror = config.mirrors.at(name);
    if (!nodes) nodes.emplace(mirror.nodes.begin(), mirror.nodes.end());
    std::erase_if(*nodes, [&](const std::string& node) { return !has_copy_on(mirror, node); });
  }
  return nodes;
}

bool has_node_with_all_copies(const Configuration& config, const RecoveryPlan& plan) {
  std::optional<std::set<std::string>> common;
  for (const std::string& name : plan.vms) {
    if (!config.vms.contains(name)) continue;
    const auto own = nodes_with_copies(config, config.vms.at(name).domain.devices);
    if (!own) continue;
    if (!common) common = own;
    std::erase_if(*common, [&](const std::string& node) { return !own->contains(node); });
  }
  return !common || !common->empty();
}

std::string mirror_address(const Configuration& config, const MirrorDeclaration& mirror,
                           const std::string& node) {
  const auto copy = mirror.existing.find(node);
  if (copy != mirror.existing.end() && !copy->second.address.empty()) return copy->second.address;
  const auto declared = config.nodes.find(node);
  if (declared == config.nodes.end() || !declared->second.mirroring) return {};
  return declared->second.mirroring->address;
}

}  // namespace clusterd

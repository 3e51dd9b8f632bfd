#include "clusterd/model/config/check_mirrors.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/mirror_config.h"

namespace clusterd {
namespace {

constexpr std::uint64_t kMirrorSizeStep = 4096;
// The longest string that drbdadm reads from a resource file.
constexpr std::size_t kLongestDevicePath = 255;

bool is_plain_device_path(const std::string& path) {
  const auto is_plain = [](char c) { return c > ' ' && c <= '~' && c != '"' && c != '\\'; };
  return path.starts_with("/dev/") && path.size() <= kLongestDevicePath &&
         std::ranges::all_of(path, is_plain);
}

// Returns the paths of the logical volumes that resource-agents/drbd creates for a copy.
std::vector<std::string> created_volumes(const std::string& group, const std::string& mirror) {
  const auto mapped = [](const std::string& name) {
    std::string escaped;
    for (const char letter : name) escaped.append(letter == '-' ? 2 : 1, letter);
    return escaped;
  };
  const std::string data = "/dev/" + group + "/clusterd_" + mirror;
  const std::string alias = "/dev/mapper/" + mapped(group) + "-clusterd_" + mapped(mirror);
  return {data, data + "+meta", alias, alias + "+meta"};
}

class MirrorChecker {
 public:
  explicit MirrorChecker(const Configuration& config) : config_(config) {}

  std::vector<Finding> run() && {
    for (const auto& [name, mirror] : config_.mirrors) check_mirror(name, mirror);
    for (const auto& [name, vm] : config_.vms) {
      for (const auto& [key, device] : vm.domain.devices) check_disk(name, device);
      check_sizes(name, vm);
    }
    // The plan still protects against the loss of this site, so this is not an error.
    for (const auto& [name, plan] : config_.recovery_plans) {
      if (has_node_with_all_copies(config_, plan)) continue;
      findings_.push_back({"recovery_plans." + name, notice::plan_mirrors_without_common_node(name),
                           Severity::warning});
    }
    return std::move(findings_);
  }

 private:
  void error(std::string path, Notice problem) {
    findings_.push_back({std::move(path), std::move(problem)});
  }

  template <class Value>
  void claim(std::map<Value, std::string>& owners, const Value& value, const std::string& mirror,
             const std::string& path) {
    const auto [owner, is_first] = owners.emplace(value, mirror);
    if (!is_first) error(path, notice::config_mirror_value_taken(owner->second));
  }

  void check_mirror(const std::string& name, const MirrorDeclaration& mirror) {
    const std::string path = "mirrors." + name;
    // To DRBD's tools, these two select other resources.
    if (!is_name(name) || name == "all" || name.starts_with("minor-")) {
      error(path, notice::config_mirror_invalid_name(name));
    }
    claim(minors_, mirror.minor, name, path + ".minor");
    claim(ports_, mirror.port, name, path + ".port");
    if (mirror.size ? *mirror.size % kMirrorSizeStep != 0 : mirror.existing.size() < 2) {
      error(path + ".size", notice::config_mirror_size(Bytes{kMirrorSizeStep}));
    }
    for (const auto& [node, copy] : mirror.existing) {
      const std::string key = path + ".existing." + node;
      if (!has_copy_on(mirror, node)) error(key, notice::config_mirror_copy_unlisted(node));
      check_device(name, node, key + ".device", copy.device);
      if (!copy.metadata.empty()) check_device(name, node, key + ".metadata", copy.metadata);
    }
    if (mirror.nodes.size() != 2 || mirror.nodes[0] == mirror.nodes[1]) {
      return error(path + ".nodes", notice::config_mirror_two_nodes());
    }
    const auto first = check_copy(name, mirror, mirror.nodes[0]);
    const auto second = check_copy(name, mirror, mirror.nodes[1]);
    if (first && second && (*first == *second || first->is_ipv4() != second->is_ipv4())) {
      error(path + ".nodes", notice::config_mirror_addresses(first->str(), second->str()));
    }
  }

  void check_device(const std::string& mirror, const std::string& node, const std::string& path,
                    const std::string& device) {
    if (!is_plain_device_path(device)) return error(path, notice::config_mirror_invalid_device());
    claim(devices_, std::pair(node, device), mirror, path);
    bypasses_.emplace(device, mirror);
    bypasses_.emplace("/dev/drbd/by-disk" + device.substr(device.find('/', 1)), mirror);
  }

  // Returns the address of the copy, or nullopt after an error.
  std::optional<IpAddress> check_copy(const std::string& name, const MirrorDeclaration& mirror,
                                      const std::string& node) {
    const std::string item = "mirrors." + name + ".nodes[" + node + "]";
    const auto declared = config_.nodes.find(node);
    if (declared == config_.nodes.end() || !is_name(node)) {
      error(item, notice::config_unknown_node(node));
      return std::nullopt;
    }
    const auto& mirroring = declared->second.mirroring;
    const bool has_volume =
        mirroring ? is_name(mirroring->volume_group) : mirror.existing.contains(node);
    if (has_volume && is_name(name) && !mirror.existing.contains(node)) {
      for (const std::string& volume : created_volumes(mirroring->volume_group, name)) {
        check_device(name, node, item, volume);
      }
    }
    const auto address = IpAddress::parse(mirror_address(config_, mirror, node));
    if (has_volume && address) return address;
    error(item, notice::config_mirror_needs_mirroring(node));
    return std::nullopt;
  }

  void check_disk(const std::string& vm, const DeviceFacts& device) {
    const auto reject = [&](Notice problem) { error("vms." + vm + ".domain", std::move(problem)); };
    const auto check_source = [&](const std::string& source) {
      if (const auto below = bypasses_.find(source); below != bypasses_.end()) {
        const std::string proper = mirror_device(config_.mirrors.at(below->second));
        reject(notice::config_mirror_bypassed(source, below->second, proper));
      }
      const std::string* mirror = mirror_at(config_, source);
      if (mirror == nullptr) return;
      const auto [user, is_first] = users_.emplace(*mirror, vm);
      if (!is_first) reject(notice::config_mirror_used_twice(*mirror, user->second));
      const bool as_file = std::ranges::any_of(device.needs, [&](const Need& need) {
        return need.kind == NeedKind::writable_file && need.name == source;
      });
      if (as_file || device.shareable) reject(notice::config_mirror_disk_type(*mirror));
    };
    check_source(device.writes);
    std::ranges::for_each(device.reads, check_source);
  }

  void check_sizes(const std::string& name, const VmDeclaration& vm) {
    for (const auto& [target, bytes] : vm.disk_sizes) {
      const auto disk = vm.domain.devices.find(std::string(kDiskKey) + target);
      if (disk == vm.domain.devices.end()) continue;
      const std::string* mirror = mirror_at(config_, disk->second.writes);
      if (mirror == nullptr || bytes <= config_.mirrors.at(*mirror).size.value_or(bytes)) continue;
      error("vms." + name + ".disk_sizes", notice::config_mirror_below_disk(target, *mirror));
    }
  }

  const Configuration& config_;
  // The values of these four are the names of mirrors.
  std::map<std::uint32_t, std::string> minors_;
  std::map<std::uint16_t, std::string> ports_;
  std::map<std::pair<std::string, std::string>, std::string> devices_;  // by node and path
  std::map<std::string, std::string> bypasses_;  // by a path that mirror_at() does not know
  std::map<std::string, std::string> users_;     // the VM of each mirror
  std::vector<Finding> findings_;
};

}  // namespace

std::vector<Finding> check_mirrors(const Configuration& config) {
  if (config.mirrors.empty()) return {};
  return MirrorChecker(config).run();
}

}  // namespace clusterd

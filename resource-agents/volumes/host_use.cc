#include "resource-agents/volumes/host_use.h"

#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <string>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/os/block_devices.h"

namespace clusterd::volumes {

MountedDevices read_mounted_devices() {
  MountedDevices mounted;
  const auto add_source = [&](const std::string& path, const std::string& use) {
    if (!path.starts_with("/dev/")) return;
    if (const auto device = BlockDevice::at(path)) mounted.emplace(device->attribute("dev"), use);
  };
  std::ifstream mounts("/proc/self/mountinfo");
  for (std::string line; std::getline(mounts, line);) {
    std::istringstream fields(line);
    std::string word;
    std::string number;
    std::string point;
    fields >> word >> word >> number >> word >> point;
    mounted.emplace(number, point);
    // Btrfs has a number of its own, so only its source names the device.
    while (fields && word != "-") fields >> word;
    if (fields >> word >> word) add_source(word, point);
  }
  std::ifstream swaps("/proc/swaps");
  for (std::string line; std::getline(swaps, line);) {
    add_source(line.substr(0, line.find(' ')), "swap");
  }
  return mounted;
}

HostUse find_host_use(const BlockDevice& device, const MountedDevices& mounted) {
  HostUse use;
  std::set<std::string> names;
  std::set<std::filesystem::path> visited;
  for (std::vector<BlockDevice> open{device}; !open.empty();) {
    const BlockDevice next = open.back();
    open.pop_back();
    if (!visited.insert(next.directory()).second) continue;
    if (const auto found = mounted.find(next.attribute("dev")); found != mounted.end()) {
      names.insert(found->second);
      use.is_essential = true;
    }
    for (const BlockDevice& partition : next.partitions()) open.push_back(partition);
    for (const BlockDevice& holder : next.holders()) {
      open.push_back(holder);
      if (holder.is_multipath() || holder.is_partition_map()) continue;
      std::string name = holder.attribute("dm/name");
      if (name.empty()) name = holder.directory().filename();
      use.is_essential =
          use.is_essential || holder.directory().filename().native().starts_with("drbd");
      names.insert(name);
    }
  }
  use.description = joined(names);
  return use;
}

}  // namespace clusterd::volumes

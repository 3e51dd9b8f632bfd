#include "clusterd/os/block_devices.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"

namespace clusterd {

BlockDevice::BlockDevice(const std::filesystem::path& directory) {
  std::error_code has_vanished;
  directory_ = std::filesystem::canonical(directory, has_vanished);
  if (has_vanished) directory_ = directory;
}

std::optional<BlockDevice> BlockDevice::at(const std::string& path) {
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0 || !S_ISBLK(status.st_mode)) return std::nullopt;
  return BlockDevice("/sys/dev/block/" + std::to_string(major(status.st_rdev)) + ":" +
                     std::to_string(minor(status.st_rdev)));
}

std::string BlockDevice::attribute(const std::string& name) const {
  std::ifstream file(directory_ / name);
  std::string line;
  std::getline(file, line);
  return trimmed(line);
}

BlockDevice BlockDevice::disk() const {
  return attribute("partition").empty() ? *this : BlockDevice(directory_.parent_path());
}

std::uint32_t BlockDevice::sector_size() const {
  std::uint32_t size = 0;
  std::ifstream(disk().directory_ / "queue/logical_block_size") >> size;
  return size;
}

bool BlockDevice::is_multipath() const {
  return attribute("dm/uuid").starts_with("mpath-");
}

bool BlockDevice::is_partition_map() const {
  return attribute("dm/uuid").starts_with("part");
}

std::vector<BlockDevice> BlockDevice::partitions() const {
  std::vector<BlockDevice> found = linked(".");
  std::erase_if(found, [this](const BlockDevice& one) {
    return one.directory_.parent_path() != directory_ || one.attribute("partition").empty();
  });
  return found;
}

std::vector<BlockDevice> BlockDevice::linked(const std::string& folder) const {
  // A partition has no `slaves`, and a device can vanish at any time.
  auto names = list_directory(directory_ / folder);
  std::vector<std::string> sorted = names ? std::move(names).value() : std::vector<std::string>();
  std::ranges::sort(sorted);
  std::vector<BlockDevice> found;
  found.reserve(sorted.size());
  for (const std::string& name : sorted) found.emplace_back(directory_ / folder / name);
  return found;
}

Result<ClaimedDevice> claim_device(const std::string& path, int flags) {
  const std::string failure = "cannot use " + path + " as a block device";
  ClaimedDevice claimed{Descriptor(::open(path.c_str(), flags | O_EXCL | O_CLOEXEC)), {}};
  if (claimed.device) return claimed;
  const int cause = errno;
  const auto device = BlockDevice::at(path);
  const auto holders = device ? device->holders() : std::vector<BlockDevice>();
  if (cause != EBUSY || holders.empty() ||
      !std::ranges::all_of(holders, &BlockDevice::is_partition_map)) {
    return system_error(failure, cause);
  }
  for (const BlockDevice& holder : holders) {
    const std::string node = "/dev" / holder.directory().filename();
    const std::string busy = failure + ": its partition " + holder.attribute("dm/name");
    Descriptor map(::open(node.c_str(), O_RDONLY | O_EXCL | O_CLOEXEC));
    if (!map) return system_error(busy, errno);
    claimed.partition_maps.push_back(std::move(map));
  }
  claimed.device.reset(::open(path.c_str(), flags | O_CLOEXEC));
  if (!claimed.device) return system_error(failure, errno);
  return claimed;
}

}  // namespace clusterd

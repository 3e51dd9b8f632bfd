// Examines block devices through sysfs. Only claim_device() opens one, so no other function waits
// for a storage that hangs.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd {

// A directory in sysfs, such as that to which /sys/dev/block/8:0 leads.
class BlockDevice {
 public:
  explicit BlockDevice(const std::filesystem::path& directory);

  // Returns the device to which `path` leads, or nullopt if that is missing or no block device.
  [[nodiscard]] static std::optional<BlockDevice> at(const std::string& path);

  // Returns the first line of a file such as dm/uuid, or an empty string if there is none.
  [[nodiscard]] std::string attribute(const std::string& name) const;
  [[nodiscard]] const std::filesystem::path& directory() const { return directory_; }
  // Returns the disk of a partition of the kernel, and otherwise this device.
  [[nodiscard]] BlockDevice disk() const;
  // Returns the logical sector size in bytes, or 0 if it is not known.
  [[nodiscard]] std::uint32_t sector_size() const;
  [[nodiscard]] bool is_multipath() const;
  // Returns whether kpartx has created it for a partition of another device.
  [[nodiscard]] bool is_partition_map() const;
  [[nodiscard]] std::vector<BlockDevice> holders() const { return linked("holders"); }
  [[nodiscard]] std::vector<BlockDevice> slaves() const { return linked("slaves"); }
  [[nodiscard]] std::vector<BlockDevice> partitions() const;

 private:
  [[nodiscard]] std::vector<BlockDevice> linked(const std::string& folder) const;

  std::filesystem::path directory_;  // without symbolic links
};

// A device and the descriptors that keep the host from using it. Closing `device` makes udev update
// the partition maps, so they are closed first.
struct ClaimedDevice {
  Descriptor device;
  std::vector<Descriptor> partition_maps;
};

// Opens a device with `flags` and O_EXCL. If kpartx holds it, this claims its partition maps
// instead. Fails if the device or a partition is mounted, is swap space, belongs to an active
// volume group or array, or is a path of a multipath device.
[[nodiscard]] Result<ClaimedDevice> claim_device(const std::string& path, int flags);

}  // namespace clusterd

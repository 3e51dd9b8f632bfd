// Finds what this host has activated or mounted inside a block device (V18).
#pragma once

#include <map>
#include <string>

#include "clusterd/os/block_devices.h"

namespace clusterd::volumes {

// The mount point or the word "swap", by the number of the device, such as 8:1.
using MountedDevices = std::map<std::string, std::string>;

// Returns the file systems and the swap space of this host. Accesses no mounted file system.
[[nodiscard]] MountedDevices read_mounted_devices();

struct HostUse {
  std::string description{};  // the volumes, arrays and mount points; empty if there is none
  // The host has a file system, swap space or a copy of a mirror there, and may need it to boot.
  bool is_essential = false;
};

// Returns the use of the device and of its partitions. A multipath device or a partition map is no
// use in itself.
[[nodiscard]] HostUse find_host_use(const BlockDevice& device, const MountedDevices& mounted);

}  // namespace clusterd::volumes

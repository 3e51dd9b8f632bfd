// Reads the writable disks from the XML of a running domain.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/model/config/devices.h"

namespace clusterd::disks {

struct LiveDisk {
  std::string target;  // such as vda
  std::string alias;   // libvirt's name for the device in events
  std::string index;   // of the source; it changes when QEMU opens the source again
  std::string virtio;  // the alias of the virtio device that has its queues; empty for other buses
  // These two are unset for a shareable disk, whose lock other VMs may have.
  std::string file;
  std::optional<Need> rbd;

  friend bool operator==(const LiveDisk&, const LiveDisk&) = default;
};

// Returns at most kMaxWatchedDisks disks, and none if the XML cannot be parsed.
[[nodiscard]] std::vector<LiveDisk> read_live_disks(std::string_view xml);

}  // namespace clusterd::disks

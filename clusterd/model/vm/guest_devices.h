// The block devices that belong to guests, and whose content no host may activate (V18).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/fields.h"

namespace clusterd {

// From this feature level on, the nodes report their use of these devices, and sector sizes.
inline constexpr std::uint32_t kGuestDeviceLevel = 4;
inline constexpr std::size_t kMaxUsedDevices = 4;       // that one node reports
inline constexpr std::size_t kDeviceDetailLimit = 200;  // bytes
// Precedes POOL/NAME in the name of a volume of a libvirt pool. Other devices are named by path.
inline constexpr const char* kPoolVolumePrefix = "volume:";

// The request to the port Volumes. It replaces all earlier ones, also those of an earlier daemon.
struct GuardDevices {
  std::set<std::string> devices;
  CLUSTERD_FIELDS(s.devices);
};

// What one node has found.
struct DeviceGuard {
  std::string problem{};                      // why the host may still activate their content
  std::map<std::string, std::string> used{};  // by device, what the host has activated or mounted

  CLUSTERD_FIELDS(s.problem, s.used);
  friend bool operator==(const DeviceGuard&, const DeviceGuard&) = default;
};

// An event of the port, and a log entry.
struct DevicesGuarded {
  std::optional<DeviceGuard> guard{};  // nullopt: the host has no rule for any device
  CLUSTERD_FIELDS(s.guard);
};

}  // namespace clusterd

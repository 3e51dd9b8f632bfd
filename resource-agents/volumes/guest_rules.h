// Writes the udev rules that hide the content of the block devices of guests from a host (V18).
//
// LVM, mdadm, bcache and Btrfs activate a device only if udev has found their signature in it. The
// rules replace that result, for the device, its partitions and the paths below it.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/os/block_devices.h"

namespace clusterd::volumes {

struct GuestDevice {
  std::string path{};                   // empty if libvirt has not reported it
  std::optional<BlockDevice> device{};  // nullopt while this host lacks it
};

// Returns the rules file for the devices, which are given by name, or an empty string if none needs
// a rule. A device that is missing keeps the rules that it has in `previous`, the last result.
[[nodiscard]] std::string guest_rules(const std::map<std::string, GuestDevice>& devices,
                                      const std::string& previous);

// Returns those lines of `rules` whose disks can appear in the initramfs, unlike those of iSCSI.
[[nodiscard]] std::string early_rules(const std::string& rules);

}  // namespace clusterd::volumes

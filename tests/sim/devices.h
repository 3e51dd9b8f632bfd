// Disk switches and hot-plugged devices in the simulator (R31). The domain XML of a simulated VM
// names its disk vda. A VM without such a disk has no simulated devices.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Returns the simulated devices of a domain that is defined by `xml` with `changes`.
[[nodiscard]] RunningDevices devices_of(const std::string& xml, const DeviceChanges& changes);
// Returns the source of the disk vda, or "" if there is none.
[[nodiscard]] std::string boot_disk_of(const RunningDevices& devices);

// Declares `source` as the disk vda of the VM `name`, which must be in `all`.
void declare_image(Declarations& all, const std::string& name, const std::string& source);
// Adds `source` as the disk vdd of a VM with an image.
void declare_second_image(Declarations& all, const std::string& name, const std::string& source);
// Returns the request that declares the device `key` of a VM with an image, or removes it if
// `source` is empty. The keys are disk/vdb, disk/vdc, interface/1, and size/vda with a size in GiB.
[[nodiscard]] ApplyConfiguration declare_device(const Configuration& config,
                                                const std::string& name, const std::string& key,
                                                const std::string& source);
// Gives the VMs of some runs a disk.
void draw_devices(SimOptions& sim, std::uint64_t seed);
// Acts as an operator who gives up the data on each disk that a failed node could not report.
void discard_missed_disks(SimCluster& cluster, const SimNode& coordinator);

}  // namespace clusterd::sim

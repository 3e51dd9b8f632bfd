// Finds the block devices that the declarations give to guests (model/vm/guest_devices.h).
#pragma once

#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/devices.h"

namespace clusterd {

// Returns the names of the block devices and libvirt volumes to which `devices` write, without the
// mirrors of `config`. A libvirt volume may be a file.
[[nodiscard]] std::set<std::string> guest_devices_of(const Configuration& config,
                                                     const Devices& devices);

// Returns those of all declared VMs, and all declared LUNs.
[[nodiscard]] std::set<std::string> declared_guest_devices(const Configuration& config);

}  // namespace clusterd

// The simulation of UEFI variables and TPM state (R32). The content of a file is a version number.
#pragma once

#include <cstdint>

#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Lets the guest write to its firmware state, if it is running on the node.
void write_firmware(SimCluster& cluster, SimNode& node, VmId vm);

// Gives some VMs of some runs firmware state, and `on_guest_shutdown: restart`.
void draw_firmware(SimOptions& sim, std::uint64_t seed);

}  // namespace clusterd::sim

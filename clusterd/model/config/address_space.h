// How many physical address bits a VM with generated XML needs.
#pragma once

#include <cstdint>

#include "clusterd/model/config/hardware.h"

namespace clusterd {

// The default of `max_memory`. It does not follow the size, because a change of it needs a restart.
// 256 GiB fit into the 39 address bits of small processors.
inline constexpr std::uint64_t kDefaultMemoryLimit = 256ULL << 30;
inline constexpr std::uint32_t kFewestAddressBits = 39;
// What QEMU gives to every CPU except host-passthrough, unless the XML has <maxphysaddr>.
inline constexpr std::uint32_t kDefaultAddressBits = 40;

// Returns the bits for the memory up to `max_memory` and for the devices above it, and at least
// kFewestAddressBits. `memory` is the size of the VM in bytes.
[[nodiscard]] std::uint32_t needed_address_bits(const VmHardware& hardware, std::uint64_t memory);

// Returns whether a VM of hardware version 1 needs more bits than its XML gives it.
[[nodiscard]] bool lacks_address_bits(const VmHardware& hardware, std::uint64_t memory);

// Returns the bits that a host must have, or 0 if any host may try. No host is excluded for
// hardware version 1, whose VMs are older than this check.
[[nodiscard]] std::uint32_t required_host_bits(const VmHardware& hardware, std::uint64_t memory);

}  // namespace clusterd

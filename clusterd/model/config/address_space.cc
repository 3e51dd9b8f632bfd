#include "clusterd/model/config/address_space.h"

#include <algorithm>
#include <bit>
#include <cstdint>

#include "clusterd/model/config/hardware.h"

namespace clusterd {

std::uint32_t needed_address_bits(const VmHardware& hardware, std::uint64_t memory) {
  // The hole below 4 GiB, 1 GiB for each memory slot, and the PCI window of 32 GiB, which OVMF
  // aligns to its size.
  constexpr std::uint64_t kAboveMemory = 64ULL << 30;
  constexpr std::uint64_t kDefaultSpace = 1ULL << kDefaultAddressBits;
  std::uint64_t end =
      std::max(memory, hardware.max_memory.value_or(kDefaultMemoryLimit)) + kAboveMemory;
  // On AMD, QEMU moves such memory above the HyperTransport range, which ends at 1 TiB.
  if (end > kDefaultSpace) end += kDefaultSpace;
  return std::max(kFewestAddressBits, static_cast<std::uint32_t>(std::bit_width(end - 1)));
}

bool lacks_address_bits(const VmHardware& hardware, std::uint64_t memory) {
  return hardware.is_set() && !hardware.version &&
         needed_address_bits(hardware, memory) > kDefaultAddressBits &&
         hardware.cpu != "host-passthrough";
}

std::uint32_t required_host_bits(const VmHardware& hardware, std::uint64_t memory) {
  const std::uint32_t bits = hardware.version ? needed_address_bits(hardware, memory) : 0;
  return bits > kFewestAddressBits ? bits : 0;
}

}  // namespace clusterd

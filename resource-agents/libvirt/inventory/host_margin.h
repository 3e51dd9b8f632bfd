// The memory that a host needs besides that of its guests. docs/reference/benchmarks.md has the
// measurements behind these figures.
#pragma once

#include <algorithm>
#include <cstdint>

#include "clusterd/model/vm/inventory.h"

namespace clusterd::libvirt {

// Returns the margin of a host with this many bytes of physical memory.
[[nodiscard]] constexpr MemoryMargin margin_of_host(std::uint64_t memory) {
  constexpr std::uint64_t kMebibyte = 1ULL << 20U;
  constexpr std::uint64_t kServices = 1024 * kMebibyte;
  constexpr std::uint64_t kQemu = 128 * kMebibyte;
  // Without huge pages, the page tables of QEMU and of KVM grow with the memory of the guests.
  constexpr std::uint64_t kBytesPerTableByte = 128;
  // Most of kQemu is the cache for large disks, which the guests of a host below 4 GiB lack.
  constexpr std::uint64_t kBytesPerQemuByte = 32;
  return {.host = kServices + (memory / kBytesPerTableByte),
          .per_vm = std::min(kQemu, memory / kBytesPerQemuByte)};
}

}  // namespace clusterd::libvirt

// The mark in the UUID that `apply` gives to a new VM. It shows that the VM is younger than
// every file which an earlier release has written.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "clusterd/base/uuid.h"

namespace clusterd {

// The second and the third group of digits, which include the version 8.
inline constexpr std::array<std::uint8_t, 4> kIdentityMark{0xc1, 0x05, 0x8d, 0x04};

[[nodiscard]] inline Uuid with_identity_mark(Uuid uuid) {
  std::ranges::copy(kIdentityMark, uuid.bytes.begin() + 4);
  return uuid;
}

[[nodiscard]] inline bool has_identity_mark(const Uuid& uuid) {
  return with_identity_mark(uuid) == uuid;
}

}  // namespace clusterd

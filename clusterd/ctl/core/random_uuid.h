#pragma once

#include <cstdint>
#include <random>

#include "clusterd/base/uuid.h"

namespace clusterd::ctl {

// Returns a UUID of version 4 (RFC 4122, section 4.4).
[[nodiscard]] inline Uuid random_uuid() {
  std::random_device random;
  Uuid uuid;
  for (std::uint8_t& byte : uuid.bytes) byte = static_cast<std::uint8_t>(random());
  uuid.bytes[6] = static_cast<std::uint8_t>((uuid.bytes[6] & 0x0f) | 0x40);
  uuid.bytes[8] = static_cast<std::uint8_t>((uuid.bytes[8] & 0x3f) | 0x80);
  return uuid;
}

}  // namespace clusterd::ctl

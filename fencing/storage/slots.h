// The on-disk format of storage heartbeats. These functions do no I/O.
//
// The storage is divided into blocks of 4 KiB, the largest sector size. Block 0 identifies the
// cluster, and block N holds the heartbeat of node N, which always writes it whole. The data is in
// the first 512 bytes and is protected by a digest, so a torn block is not taken for a heartbeat.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/model/ids.h"

namespace clusterd::storage {

inline constexpr std::size_t kSlotSize = 4096;
inline constexpr std::uint32_t kHighestSlot = 255;  // the highest supported node id
inline constexpr std::size_t kSlotsSize = (kHighestSlot + 1) * kSlotSize;

struct Slot {
  ClusterId cluster;
  NodeBoot host;           // nil in block 0
  std::uint64_t beat = 0;  // milliseconds since the node booted
  std::int64_t wall = 0;   // milliseconds since 1970; for diagnosis only

  CLUSTERD_FIELDS(s.cluster, s.host, s.beat, s.wall);
  friend bool operator==(const Slot&, const Slot&) = default;
};

// Returns exactly kSlotSize bytes.
[[nodiscard]] std::string encode_slot(const Slot& slot);
// Returns nullopt if the block is blank, torn or in another format.
[[nodiscard]] std::optional<Slot> decode_slot(std::string_view block);
// Returns whether the block contains only zeros.
[[nodiscard]] bool is_blank(std::string_view block);

}  // namespace clusterd::storage

// The on-disk format of storage heartbeats. These functions do no I/O.
//
// The storage is divided into blocks of 4 KiB, the largest sector size. Block 0 identifies the
// cluster, and block N holds the heartbeat of node N, which always writes it whole. The data is
// protected by a digest, so a torn block is not taken for a heartbeat. A slot also renews watchdog
// leases (R20), so it is authenticated with HMAC-SHA256 and a key that is derived from Corosync's.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/model/ids.h"

namespace clusterd::storage {

inline constexpr std::size_t kSlotSize = 4096;
inline constexpr std::uint32_t kHighestSlot = 255;  // the highest supported node id
inline constexpr std::size_t kSlotsSize = (kHighestSlot + 1) * kSlotSize;
inline constexpr std::size_t kMaxSlotPings = 128;  // so many acknowledgements fit into a block

struct Slot {
  ClusterId cluster;
  NodeBoot host;                             // nil in block 0
  std::uint64_t beat = 0;                    // milliseconds since the node booted
  std::int64_t wall = 0;                     // milliseconds since 1970; for diagnosis only
  FlatMap<NodeId, ReceivedPing> received{};  // at most kMaxSlotPings
  std::string tag{};                         // the HMAC of the other fields; empty without a key

  CLUSTERD_FIELDS(s.cluster, s.host, s.beat, s.wall, s.received, s.tag);
  friend bool operator==(const Slot&, const Slot&) = default;
};

// Corosync's secrets.
struct SlotKeys {
  std::string current;  // empty if Corosync does not authenticate
  // The next and the previous key during `cluster replace-key`, when the nodes' current keys
  // differ.
  std::vector<std::string> alternatives{};
};

// Returns the slot with the tag for the current key.
[[nodiscard]] Slot signed_slot(Slot slot, const SlotKeys& keys);
// Returns the content of the slot, which is marked as forged unless one of the keys has signed it.
[[nodiscard]] HeartbeatSlot verify_slot(const Slot& slot, const SlotKeys& keys);

// Returns exactly kSlotSize bytes.
[[nodiscard]] std::string encode_slot(const Slot& slot);
// Returns nullopt if the block is blank, torn or in another format.
[[nodiscard]] std::optional<Slot> decode_slot(std::string_view block);
// Returns whether the block contains only zeros.
[[nodiscard]] bool is_blank(std::string_view block);

}  // namespace clusterd::storage

// The index of one node's copies of firmware files on a storage (R32). It does no I/O.
//
// The index is one block of 256 entries, of which the first identifies the format. An entry never
// moves and lies within one sector, and a copy is written to free blocks before its entry changes.
// A write that is interrupted therefore leaves the previous copy.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/model/vm/firmware.h"

namespace clusterd::firmware_copies {

inline constexpr std::size_t kAreaBlocks = 512;  // for the copies of one node

// Blocks of a node's area.
struct Extent {
  std::uint16_t first = 0;
  std::uint16_t count = 0;  // 0: none

  friend bool operator==(const Extent&, const Extent&) = default;
};

class CopyIndex {
 public:
  // Returns nullopt unless `block` is an index. Drops the entries that lie outside the area.
  [[nodiscard]] static std::optional<CopyIndex> decode(std::string_view block);
  // Returns exactly storage::kSlotSize bytes.
  [[nodiscard]] std::string encode() const;

  [[nodiscard]] std::optional<Extent> find(FirmwareLocation location) const;

  // Makes `count` blocks the copy of `location`, and returns them. They do not overlap its previous
  // copy. Drops the copies that were written longest ago, if there is no room otherwise.
  // Precondition: `count` is between 1 and a third of kAreaBlocks.
  [[nodiscard]] Extent place(FirmwareLocation location, std::uint16_t count);

 private:
  struct Entry {
    FirmwareLocation location;
    std::uint32_t sequence = 0;  // higher for a later write
    Extent extent;
  };

  [[nodiscard]] std::optional<Extent> free_extent(std::uint16_t count) const;
  Entry& drop_oldest(FirmwareLocation except, bool prefers_empty);

  std::array<Entry, 255> entries_{};
};

}  // namespace clusterd::firmware_copies

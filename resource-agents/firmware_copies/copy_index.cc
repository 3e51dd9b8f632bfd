#include "resource-agents/firmware_copies/copy_index.h"

#include <algorithm>
#include <bitset>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

#include "clusterd/base/assert.h"
#include "clusterd/model/vm/firmware.h"
#include "fencing/storage/slots.h"

namespace clusterd::firmware_copies {
namespace {

constexpr std::string_view kIndexMagic = "clusterd-copies1";  // as long as an entry

// Numbers have a fixed width, with the most significant byte first.
template <class Number>
void put_number(std::string& bytes, Number number) {
  for (std::size_t i = sizeof number; i-- > 0;) bytes += static_cast<char>(number >> (8 * i));
}

template <class Number>
void take_number(std::string_view& bytes, Number& number) {
  std::uint64_t value = 0;
  for (const char byte : bytes.substr(0, sizeof number)) {
    value = value << 8U | static_cast<unsigned char>(byte);
  }
  number = static_cast<Number>(value);
  bytes.remove_prefix(sizeof number);
}

}  // namespace

std::optional<CopyIndex> CopyIndex::decode(std::string_view block) {
  if (block.size() != storage::kSlotSize || !block.starts_with(kIndexMagic)) return std::nullopt;
  block.remove_prefix(kIndexMagic.size());
  CopyIndex index;
  for (Entry& entry : index.entries_) {
    take_number(block, entry.location.value);
    take_number(block, entry.sequence);
    take_number(block, entry.extent.first);
    take_number(block, entry.extent.count);
    const std::size_t count = entry.extent.count;
    if (count == 0 || count > kAreaBlocks / 3 || entry.extent.first + count > kAreaBlocks) {
      entry = {};
    }
  }
  return index;
}

std::string CopyIndex::encode() const {
  std::string block(kIndexMagic);
  for (const Entry& entry : entries_) {
    put_number(block, entry.location.value);
    put_number(block, entry.sequence);
    put_number(block, entry.extent.first);
    put_number(block, entry.extent.count);
  }
  return block;
}

std::optional<Extent> CopyIndex::find(FirmwareLocation location) const {
  for (const Entry& entry : entries_) {
    if (entry.location == location && entry.extent.count != 0) return entry.extent;
  }
  return std::nullopt;
}

Extent CopyIndex::place(FirmwareLocation location, std::uint16_t count) {
  CLUSTERD_ASSERT(count >= 1 && count <= kAreaBlocks / 3);
  // A damaged index may name a location twice, and only the first entry is ever replaced.
  Entry* own = nullptr;
  for (Entry& entry : entries_) {
    if (entry.location != location) continue;
    if (own != nullptr) entry = {};
    if (own == nullptr) own = &entry;
  }
  if (own == nullptr) own = &drop_oldest(location, true);
  auto extent = free_extent(count);
  for (; !extent; extent = free_extent(count)) drop_oldest(location, false);
  const std::uint32_t newest = std::ranges::max(entries_, {}, &Entry::sequence).sequence;
  *own = {location, newest + 1, *extent};
  return *extent;
}

std::optional<Extent> CopyIndex::free_extent(std::uint16_t count) const {
  std::bitset<kAreaBlocks> used;
  for (const Entry& entry : entries_) {
    for (std::size_t i = 0; i < entry.extent.count; ++i) used.set(entry.extent.first + i);
  }
  std::size_t first = 0;
  for (std::size_t block = 0; block < kAreaBlocks; ++block) {
    if (used.test(block)) first = block + 1;
    if (block + 1 - first == count) return Extent{static_cast<std::uint16_t>(first), count};
  }
  return std::nullopt;
}

// With `prefers_empty`, it drops nothing if an entry is empty. Returns the entry.
CopyIndex::Entry& CopyIndex::drop_oldest(FirmwareLocation except, bool prefers_empty) {
  const auto rank = [&](const Entry& entry) {
    const bool is_empty = entry.extent.count == 0;
    return std::tuple(entry.location == except || is_empty != prefers_empty, entry.sequence);
  };
  return *std::ranges::min_element(entries_, {}, rank) = {};
}

}  // namespace clusterd::firmware_copies

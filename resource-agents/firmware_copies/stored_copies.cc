#include "resource-agents/firmware_copies/stored_copies.h"

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "fencing/storage/slots.h"
#include "resource-agents/firmware_copies/copy_device.h"
#include "resource-agents/firmware_copies/copy_index.h"

namespace clusterd::firmware_copies {
namespace {

using storage::kSlotSize;

// A record is the encoded copy, this byte, and zeros up to the end of a block.
constexpr char kEndOfRecord = '\x01';

std::size_t index_offset(std::size_t node) {
  return storage::kSlotsSize + (node * kSlotSize);
}

std::size_t area_offset(std::size_t node, std::size_t block) {
  return ((node * kAreaBlocks) + block) * kSlotSize;
}

// The heartbeats prove only that the first MiB of a device is the cluster's.
Result<CopyIndex> claim_index(CopyDevice& device, NodeId self) {
  const auto block = device.read(index_offset(self.value), kSlotSize);
  if (!block) return block.error();
  if (const auto index = CopyIndex::decode(block.value())) return *index;
  const auto area = device.read(area_offset(self.value, 0), kAreaBlocks * kSlotSize);
  if (!area) return area.error();
  if (!storage::is_blank(block.value()) || !storage::is_blank(area.value())) {
    return Error{"it has other data after its first MiB; overwrite that with zeros"};
  }
  const Status claimed = device.write(index_offset(self.value), CopyIndex().encode());
  if (!claimed) return claimed.error();
  return CopyIndex();
}

}  // namespace

Status store_copy(CopyDevice& device, NodeId self, const Copy& copy) {
  if (self.value == 0 || self.value > storage::kHighestSlot) {
    return Error{"the id of this node is too high for heartbeats"};
  }
  auto claimed = claim_index(device, self);
  if (!claimed) return claimed.error();
  CopyIndex index = std::move(claimed).value();
  std::string record = to_bytes(copy) + kEndOfRecord;
  const std::size_t blocks = (record.size() + kSlotSize - 1) / kSlotSize;
  record.resize(blocks * kSlotSize);
  const Extent extent = index.place(copy.location, static_cast<std::uint16_t>(blocks));
  const Status written = device.write(area_offset(self.value, extent.first), record);
  return written ? device.write(index_offset(self.value), index.encode()) : written;
}

Result<std::vector<Copy>> load_copies(CopyDevice& device, FirmwareLocation location) {
  const std::size_t nodes = storage::kHighestSlot;
  const auto indexes = device.read(index_offset(1), nodes * kSlotSize);
  if (!indexes) return indexes.error();
  std::vector<Copy> copies;
  for (std::size_t node = 1; node <= nodes; ++node) {
    const auto index = CopyIndex::decode(
        std::string_view(indexes.value()).substr((node - 1) * kSlotSize, kSlotSize));
    const auto extent = index ? index->find(location) : std::nullopt;
    if (!extent) continue;
    const auto record = device.read(area_offset(node, extent->first), extent->count * kSlotSize);
    if (!record) return record.error();
    const std::string_view bytes = record.value();
    auto copy = from_bytes<Copy>(bytes.substr(0, bytes.rfind(kEndOfRecord)));
    if (!copy) return Error{"the copy is damaged"};
    copies.push_back(std::move(*copy));
  }
  return copies;
}

}  // namespace clusterd::firmware_copies

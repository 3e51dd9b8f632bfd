#include "fencing/storage/slots.h"

#include <algorithm>

#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"

namespace clusterd::storage {
namespace {

// Identifies the block in a hex dump. The number is the format version.
constexpr std::string_view kMagic = "clusterd heartbeat 1\n";

}  // namespace

std::string encode_slot(const Slot& slot) {
  StringSink sink;
  sink.bytes(kMagic.data(), kMagic.size());
  write(sink, slot);
  std::string block = std::move(sink).take();
  block += to_bytes(digest_of(block));
  block.resize(kSlotSize);
  return block;
}

std::optional<Slot> decode_slot(std::string_view block) {
  if (block.size() != kSlotSize || !block.starts_with(kMagic)) return std::nullopt;
  Slot slot;
  Reader reader(block.substr(kMagic.size()));
  reader.read(slot);
  // A slot has exactly one encoding, so this comparison also checks the digest and the padding.
  if (!reader.ok() || encode_slot(slot) != block) return std::nullopt;
  return slot;
}

bool is_blank(std::string_view block) {
  return std::all_of(block.begin(), block.end(), [](char byte) { return byte == 0; });
}

}  // namespace clusterd::storage

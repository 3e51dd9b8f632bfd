#include "fencing/storage/slots.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include <algorithm>

#include "clusterd/base/assert.h"
#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"

namespace clusterd::storage {
namespace {

// Identifies the block in a hex dump. The number is the format version.
constexpr std::string_view kMagic = "clusterd heartbeat 1\n";

std::string slot_hmac(std::string_view key, std::string_view text) {
  std::string hmac(gnutls_hmac_get_len(GNUTLS_MAC_SHA256), '\0');
  const int status = gnutls_hmac_fast(GNUTLS_MAC_SHA256, key.data(), key.size(), text.data(),
                                      text.size(), hmac.data());
  CLUSTERD_ASSERT(status == 0);
  return hmac;
}

std::string slot_tag(Slot slot, const std::string& secret) {
  if (secret.empty()) return {};
  slot.tag.clear();
  return slot_hmac(slot_hmac(secret, "clusterd heartbeat slot"), to_bytes(slot));
}

}  // namespace

Slot signed_slot(Slot slot, const SlotKeys& keys) {
  slot.tag = slot_tag(slot, keys.current);
  return slot;
}

HeartbeatSlot verify_slot(const Slot& slot, const SlotKeys& keys) {
  const auto has_signed = [&](const std::string& secret) {
    const std::string tag = slot_tag(slot, secret);
    return tag.size() == slot.tag.size() &&
           gnutls_memcmp(tag.data(), slot.tag.data(), tag.size()) == 0;
  };
  const bool authentic =
      has_signed(keys.current) || std::ranges::any_of(keys.alternatives, [&](const auto& secret) {
        return !secret.empty() && has_signed(secret);
      });
  return {slot.host.boot, slot.beat, slot.received, !authentic};
}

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

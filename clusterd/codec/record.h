// A log entry on disk: the sender, and the bytes of the message as Corosync delivered them. The
// digest covers both, and apply() adds it to Position::chain. A replay from disk therefore reaches
// the same position as the original delivery.
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/digest.h"
#include "clusterd/codec/wire.h"

namespace clusterd {

struct Record {
  NodeId sender;
  Message message;
  Digest digest;
};

[[nodiscard]] std::string encode_record(NodeId sender, std::string_view message_bytes);
// Returns the digest of the result of encode_record().
[[nodiscard]] Digest record_digest(NodeId sender, std::string_view message_bytes);
// Fails as decode() does, and also if the message is not a log entry.
[[nodiscard]] std::variant<Record, WireError> decode_record(std::string_view bytes,
                                                            std::uint32_t known = kFeatureLevel);

}  // namespace clusterd

#include "clusterd/codec/snapshot.h"

#include "clusterd/base/digest.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/header.h"
#include "clusterd/codec/validate.h"

namespace clusterd {
namespace {

using namespace codec_detail;

constexpr std::size_t kChecksumSize = sizeof(Digest::value);

// Writes at most `limit` bytes of each Prose. The limit must hold one character, because the state
// digest covers whether a Prose is empty.
class ProseLimiter : public LevelSink<StringSink> {
 public:
  ProseLimiter(StringSink& sink, std::uint32_t level, std::size_t limit)
      : LevelSink(sink, level), limit_(limit) {}

  [[nodiscard]] std::string_view shorten(std::string_view text) const {
    return text.size() <= limit_ ? text : text.substr(0, utf8_prefix(text.substr(0, limit_)));
  }

 private:
  const std::size_t limit_;
};

std::string encode_with(const ClusterState& state, std::size_t prose_limit) {
  StringSink sink;
  sink.expect(128 * state.history.size() + 1024 * (state.vms.size() + state.nodes.size()));
  write_header(sink, kSnapshotMagic, state.feature_level);
  write(sink, Digest{});  // the checksum's place
  ProseLimiter known(sink, state.feature_level, prose_limit);
  write(known, state);
  std::string bytes = std::move(sink).take();
  StringSink checksum;
  write(checksum, digest_of(std::string_view(bytes).substr(kHeaderSize + kChecksumSize)));
  bytes.replace(kHeaderSize, kChecksumSize, std::move(checksum).take());
  return bytes;
}

}  // namespace

std::string encode_state(const ClusterState& state) {
  std::string bytes = encode_with(state, limits::kText);
  for (const std::size_t prose_limit : {1024U, 256U, 64U, 16U}) {
    if (bytes.size() > limits::kSnapshot) bytes = encode_with(state, prose_limit);
  }
  return bytes;
}

std::variant<ClusterState, WireError> decode_state(std::string_view bytes, std::uint32_t known) {
  if (bytes.size() < kHeaderSize + kChecksumSize) return WireError{WireFault::too_short, ""};
  if (bytes.size() > limits::kSnapshot) return WireError{WireFault::too_long, ""};
  if (bytes.substr(0, kSnapshotMagic.size()) != kSnapshotMagic) {
    return WireError{WireFault::not_ours, ""};
  }
  const std::uint32_t level = header_level(bytes);
  if (level == 0) return WireError{WireFault::malformed, "level 0"};
  if (level > known) return WireError{WireFault::version, std::to_string(level)};
  Digest checksum;
  Reader(bytes.substr(kHeaderSize, kChecksumSize)).read(checksum);
  const auto body = bytes.substr(kHeaderSize + kChecksumSize);
  if (digest_of(body) != checksum) return WireError{WireFault::malformed, "checksum"};
  ClusterState state;
  Reader reader(body, level);
  reader.read(state);
  if (!reader.complete()) return WireError{WireFault::malformed, ""};
  if (state.feature_level != level) return WireError{WireFault::malformed, "its level"};
  if (auto problem = validate(state); !problem.empty()) {
    return WireError{WireFault::invalid, std::move(problem)};
  }
  return state;
}

}  // namespace clusterd

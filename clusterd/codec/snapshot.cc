#include "clusterd/codec/snapshot.h"

#include <span>

#include "clusterd/base/digest.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/header.h"
#include "clusterd/codec/validate.h"
#include "clusterd/notices/render.h"

namespace clusterd {
namespace {

using namespace codec_detail;

constexpr std::size_t kChecksumSize = sizeof(Digest::value);

// How much of each DisplayText and of each Notice a snapshot contains. At least one character of a
// text must fit, because the state digest covers whether the text is empty.
struct DisplayLimits {
  std::size_t text_bytes = 0;
  std::size_t notice_parts = 0;
};

// The first limits are those of validate(). The last ones reduce a notice to its code.
constexpr DisplayLimits kDisplayLimits[] = {
    {limits::kText, limits::kNoticeParts}, {1024, 64}, {256, 16}, {64, 8}, {16, 1}};

class ShorteningSink : public LevelSink<StringSink> {
 public:
  ShorteningSink(StringSink& sink, std::uint32_t level, DisplayLimits limits)
      : LevelSink(sink, level), limits_(limits) {}

  [[nodiscard]] std::string_view shorten(std::string_view text) const {
    if (text.size() <= limits_.text_bytes) return text;
    return text.substr(0, utf8_prefix(text.substr(0, limits_.text_bytes)));
  }

  // write() prefers this overload to the template. The renderer accepts a truncated notice.
  friend void write_parts(ShorteningSink& sink, const Notice& notice) {
    const std::size_t kept = std::min(notice.parts.size(), sink.limits_.notice_parts);
    write(sink, static_cast<std::uint32_t>(kept));
    for (const NoticePart& part : std::span(notice.parts).first(kept)) write(sink, part);
  }

 private:
  const DisplayLimits limits_;
};

std::string encode_with(const ClusterState& state, DisplayLimits display_limits) {
  StringSink sink;
  sink.expect(192 * state.history.size() + 1024 * (state.vms.size() + state.nodes.size()));
  write_header(sink, kSnapshotMagic, state.feature_level);
  write(sink, Digest{});  // placeholder for the checksum
  ShorteningSink known(sink, state.feature_level, display_limits);
  write(known, state);
  std::string bytes = std::move(sink).take();
  const Digest checksum = digest_of(std::string_view(bytes).substr(kHeaderSize + kChecksumSize));
  bytes.replace(kHeaderSize, kChecksumSize, to_bytes(checksum));
  return bytes;
}

// Most VMs run with their declared devices, which the snapshot contains twice.
void share_signatures(ClusterState& state) {
  for (const auto& [name, declared] : state.config.vms) {
    const auto vm = state.vms.find(declared.domain.uuid);
    if (vm == state.vms.end()) continue;
    Signatures& running = vm->second.definition.running;
    if (running == declared.domain.signatures) running = declared.domain.signatures;
  }
}

}  // namespace

std::string encode_state(const ClusterState& state) {
  std::string bytes;
  for (const DisplayLimits display_limits : kDisplayLimits) {
    bytes = encode_with(state, display_limits);
    if (bytes.size() <= limits::kSnapshot) break;
  }
  return bytes;
}

std::variant<ClusterState, WireError> decode_state(std::string_view bytes, std::uint32_t known) {
  if (bytes.size() < kHeaderSize + kChecksumSize) return WireError{WireFault::too_short, ""};
  if (bytes.size() > limits::kSnapshot) return WireError{WireFault::too_long, ""};
  if (bytes.substr(0, kSnapshotMagic.size()) != kSnapshotMagic) {
    return WireError{WireFault::bad_magic, ""};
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
  if (state.feature_level != level) return WireError{WireFault::malformed, "wrong feature level"};
  if (const auto problem = validate(state)) return WireError{WireFault::invalid, render(problem)};
  share_signatures(state);
  return state;
}

}  // namespace clusterd

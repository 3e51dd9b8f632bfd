#include "clusterd/codec/recording.h"

#include <fmt/core.h>

#include <utility>

#include "clusterd/base/large_sink.h"
#include "clusterd/model/serialization.h"

namespace clusterd {
namespace {

constexpr std::string_view kMagic = "CLREC001";
constexpr std::uint8_t kHeadFrame = 0;
constexpr std::uint8_t kEventFrame = 1;
constexpr std::uint8_t kEffectsFrame = 2;

FrameEnd first() {
  return {kMagic.size(), digest_of(kMagic)};
}

// Only a configuration change is large and consists of many small fields.
template <class T>
std::size_t estimated_size(const T&) {
  return 0;
}
std::size_t estimated_size(const RecordedEvent& input) {
  const auto* request = std::get_if<ClientRequest>(&input.event);
  const auto* delivered = std::get_if<Delivered>(&input.event);
  if (const auto* apply = request ? std::get_if<ApplyConfiguration>(&request->request) : nullptr) {
    return apply->upsert.vms.size() * kEstimatedVmBytes;
  }
  const auto* change =
      delivered ? std::get_if<ChangeConfiguration>(&delivered->message.body) : nullptr;
  return change == nullptr ? 0 : change->upsert.vms.size() * kEstimatedVmBytes;
}

// Adds one frame to `segment`. Returns what is wrong with the frame, or nullopt.
std::optional<std::string_view> add_frame(std::string_view frame, Segment& segment, bool is_first) {
  if (frame.empty()) return "empty frame";
  const auto kind = static_cast<std::uint8_t>(frame.front());
  if ((kind == kHeadFrame) != is_first) return "the head is not the first frame";
  Reader reader(frame.substr(1), Layout::sized);
  if (kind == kHeadFrame) {
    reader.read(segment.head);
  } else if (kind == kEventFrame) {
    reader.read(segment.steps.emplace_back().input);
  } else if (kind == kEffectsFrame && !segment.steps.empty()) {
    RecordedEffects recorded;
    reader.read(recorded);
    segment.steps.back().effects = recorded.effects;
  } else {
    return "unknown frame type";
  }
  if (!reader.complete()) return "malformed frame";
  return std::nullopt;
}

// Calls `added(frame, segment)` after each frame.
template <class Added>
std::variant<Segment, std::string> read_frames(std::string_view bytes, const Added& added) {
  if (!bytes.starts_with(kMagic)) return "not a recording, or an unsupported format";
  Segment segment;
  FrameEnd end = first();
  bool is_first = true;
  while (const auto frame = next_frame(bytes, end)) {
    if (const auto problem = add_frame(*frame, segment, is_first)) {
      return fmt::format("{} before byte {}", *problem, end.offset);
    }
    added(*frame, segment);
    is_first = false;
  }
  if (is_first) return "the head is truncated or damaged";
  segment.torn_bytes = bytes.size() - static_cast<std::size_t>(end.offset);
  return segment;
}

}  // namespace

Digest digest_of(const Effects& effects) {
  Hasher hasher;
  write(hasher, effects);
  return hasher.digest();
}

template <class T>
std::string SegmentWriter::frame(std::string_view before, std::uint8_t kind, const T& value) {
  LargeSink large(estimated_size(value));
  SizedSink& sink = large;
  write(sink, kind);
  write(sink, value);
  const std::string payload = std::move(sink).take();
  if (payload.size() > kMaxFrame) return {};
  std::string bytes;
  bytes.reserve(before.size() + kFrameHeader + payload.size());
  bytes += before;
  append_frame(bytes, end_, payload);
  return bytes;
}

std::string SegmentWriter::begin(const RecordingHead& head) {
  end_ = first();
  return frame(kMagic, kHeadFrame, head);
}

std::string SegmentWriter::add(const RecordedEvent& input) {
  return frame({}, kEventFrame, input);
}
std::string SegmentWriter::add(const RecordedEffects& effects) {
  return frame({}, kEffectsFrame, effects);
}

std::variant<Segment, std::string> parse_segment(std::string_view bytes) {
  return read_frames(bytes, [](std::string_view, Segment&) {});
}

std::variant<LazySegment, std::string> LazySegment::parse(std::string_view bytes) {
  LazySegment lazy;
  const auto parsed = read_frames(bytes, [&](std::string_view frame, Segment& decoded) {
    const auto kind = static_cast<std::uint8_t>(frame.front());
    if (kind == kHeadFrame) {
      lazy.head_ = frame.substr(1);
      decoded.head = RecordingHead{};
    } else if (kind == kEventFrame) {
      lazy.steps_.push_back({frame.substr(1), std::nullopt});
      decoded.steps.clear();
      decoded.steps.emplace_back();  // for the effects that may follow
    } else {
      lazy.steps_.back().effects = decoded.steps.back().effects;
    }
  });
  if (const auto* problem = std::get_if<std::string>(&parsed)) return *problem;
  return lazy;
}

RecordingHead LazySegment::head() const {
  RecordingHead decoded;
  Reader reader(head_, Layout::sized);
  reader.read(decoded);
  return decoded;
}

RecordedStep LazySegment::step(std::size_t index) const {
  RecordedStep decoded;
  Reader reader(steps_.at(index).input, Layout::sized);
  reader.read(decoded.input);
  decoded.effects = steps_[index].effects;
  return decoded;
}

}  // namespace clusterd

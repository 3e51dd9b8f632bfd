// A recording contains the inputs of a controller, step by step, so that they can be replayed.
//
// A segment consists of a magic number and frames (base/frames.h): a head with a checkpoint of the
// controller, then one RecordedEvent for each step, followed by RecordedEffects if the step had
// effects. Each segment can be replayed on its own. Structs use Layout::sized (base/serialize.h),
// so that later versions can read them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/frames.h"
#include "clusterd/model/effect.h"
#include "clusterd/model/event.h"

namespace clusterd {

struct RecordingHead {
  std::string product;      // the version that recorded it
  std::uint64_t steps = 0;  // the number of steps of this daemon before the segment
  std::string checkpoint;   // Controller::checkpoint()

  CLUSTERD_FIELDS(s.product, s.steps, s.checkpoint);
};

// Written before the step runs, so that an event that crashes the daemon is recorded too.
struct RecordedEvent {
  Instant now;
  Event event;

  CLUSTERD_FIELDS(s.now, s.event);
};

struct RecordedEffects {
  Digest effects;

  CLUSTERD_FIELDS(s.effects);
};

[[nodiscard]] Digest digest_of(const Effects& effects);

// Encodes one segment incrementally.
class SegmentWriter {
 public:
  // begin() returns the first bytes of a segment, and add() the bytes to append. They return an
  // empty string if the value is too large for a frame; the segment must end there.
  [[nodiscard]] std::string begin(const RecordingHead& head);
  [[nodiscard]] std::string add(const RecordedEvent& input);
  [[nodiscard]] std::string add(const RecordedEffects& effects);

 private:
  template <class T>
  std::string frame(std::string_view before, std::uint8_t kind, const T& value);

  FrameEnd end_;
};

struct RecordedStep {
  RecordedEvent input;
  // nullopt if the step had no effects or, for the last step, if the daemon exited during it.
  std::optional<Digest> effects;
};

struct Segment {
  RecordingHead head;
  std::vector<RecordedStep> steps;
  std::size_t torn_bytes = 0;  // after the last complete frame
};

// Returns the segment, or an error message. Accepts untrusted bytes. A truncated or damaged tail is
// ignored, but an intact frame that does not decode is an error.
[[nodiscard]] std::variant<Segment, std::string> parse_segment(std::string_view bytes);

// A valid segment whose frames are decoded on demand, because a Segment takes many times the memory
// of its bytes. These must outlive it.
class LazySegment {
 public:
  // Accepts the same bytes as parse_segment(), and returns the same errors.
  [[nodiscard]] static std::variant<LazySegment, std::string> parse(std::string_view bytes);

  [[nodiscard]] RecordingHead head() const;
  [[nodiscard]] std::size_t steps() const { return steps_.size(); }
  // Precondition: `index` is less than steps().
  [[nodiscard]] RecordedStep step(std::size_t index) const;

 private:
  struct Step {
    std::string_view input;
    std::optional<Digest> effects;
  };

  std::string_view head_;
  std::vector<Step> steps_;
};

}  // namespace clusterd

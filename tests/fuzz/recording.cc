// A recording of a daemon's events, as it is read for a replay.
// runs: 15000
#include "clusterd/codec/recording.h"

#include "clusterd/base/assert.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

namespace {

std::string written(const Segment& segment) {
  SegmentWriter writer;
  std::string bytes = writer.begin(segment.head);
  for (const RecordedStep& step : segment.steps) {
    bytes += writer.add(step.input);
    if (step.effects) bytes += writer.add(RecordedEffects{*step.effects});
  }
  return bytes;
}

// A parsed segment must survive a round trip. The bytes may differ from those of a later version.
void check_segment(std::string_view bytes) {
  const auto parsed = parse_segment(bytes);
  if (const auto* problem = std::get_if<std::string>(&parsed)) return fuzz::check_text(*problem);
  const auto& segment = std::get<Segment>(parsed);
  CLUSTERD_ASSERT(segment.torn_bytes <= bytes.size());
  const std::string once = written(segment);
  const auto again = parse_segment(once);
  const auto* same = std::get_if<Segment>(&again);
  CLUSTERD_ASSERT(same != nullptr);
  CLUSTERD_ASSERT(same->torn_bytes == 0);
  CLUSTERD_ASSERT(same->steps.size() == segment.steps.size());
  CLUSTERD_ASSERT(written(*same) == once);
}

}  // namespace

// The input is used unchanged, and as a sequence of frames with correct checksums.
void fuzz_one(std::string_view input) {
  check_segment(input);
  std::string bytes = "CLREC001";
  FrameEnd end{bytes.size(), digest_of(bytes)};
  fuzz::Script script(input);
  while (!script.at_end()) append_frame(bytes, end, script.chunk());
  check_segment(bytes);
}

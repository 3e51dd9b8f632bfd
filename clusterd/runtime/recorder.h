// Recorder saves the controller's events and a digest of its effects, for replay. It does not
// change the driver's behavior.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "clusterd/codec/recording.h"
#include "clusterd/engine/controller.h"
#include "clusterd/ports/recording.h"

namespace clusterd {

class Recorder {
 public:
  // `out` must outlive the recorder. `product` is the clusterd version. Use one recorder per
  // driver.
  Recorder(Recording& out, std::string product) : out_(out), product_(std::move(product)) {}

  // Call it before the step, so that an event that crashes the daemon is recorded.
  void before(const Controller& controller, Instant now, const Event& event);
  void after(const Effects& effects);

  // before() begins a new segment when one is due, which takes long in a large cluster. A caller
  // can do that earlier and in two parts, between which the controller must not take a step.
  [[nodiscard]] bool is_segment_due() const;
  [[nodiscard]] RecordingHead head_of(const Controller& controller) const;
  void begin_segment(const RecordingHead& head);

 private:
  // Stops the recording and returns false if `bytes` is empty, which marks an oversized record.
  [[nodiscard]] bool fits(const std::string& bytes);

  Recording& out_;
  const std::string product_;
  SegmentWriter writer_;
  bool begun_ = false;
  std::uint64_t steps_ = 0;
};

}  // namespace clusterd

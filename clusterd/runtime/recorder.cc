#include "clusterd/runtime/recorder.h"

namespace clusterd {

bool Recorder::fits(const std::string& bytes) {
  if (bytes.empty()) out_.stop("an event or the state is too large to record");
  return !bytes.empty();
}

bool Recorder::is_segment_due() const {
  const Recording::State state = out_.state();
  return state != Recording::State::stopped && (!begun_ || state == Recording::State::segment_full);
}

RecordingHead Recorder::head_of(const Controller& controller) const {
  return {product_, steps_, controller.checkpoint()};
}

void Recorder::begin_segment(const RecordingHead& head) {
  std::string bytes = writer_.begin(head);
  if (!fits(bytes)) return;
  out_.begin(std::move(bytes));
  begun_ = true;
}

void Recorder::before(const Controller& controller, Instant now, const Event& event) {
  if (is_segment_due()) begin_segment(head_of(controller));
  ++steps_;  // a replay recognizes a pause by the missing steps
  if (out_.state() == Recording::State::stopped) return;
  const std::string record = writer_.add(RecordedEvent{now, event});
  if (fits(record)) out_.append(record);
}

void Recorder::after(const Effects& effects) {
  if (effects.empty() || !begun_ || out_.state() == Recording::State::stopped) return;
  const std::string record = writer_.add(RecordedEffects{digest_of(effects)});
  if (fits(record)) out_.append(record);
}

}  // namespace clusterd

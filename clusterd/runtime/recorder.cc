#include "clusterd/runtime/recorder.h"

namespace clusterd {

bool Recorder::fits(const std::string& bytes) {
  if (bytes.empty()) out_.stop("an event or the state is too large to record");
  return !bytes.empty();
}

void Recorder::before(const Controller& controller, Instant now, const Event& event) {
  const Recording::State state = out_.state();
  if (state == Recording::State::stopped) return;
  if (!begun_ || state == Recording::State::segment_full) {
    std::string head = writer_.begin({product_, steps_, controller.checkpoint()});
    if (!fits(head)) return;
    out_.begin(std::move(head));
    begun_ = true;
  }
  ++steps_;
  const std::string record = writer_.add(RecordedEvent{now, event});
  if (fits(record)) out_.append(record);
}

void Recorder::after(const Effects& effects) {
  if (effects.empty() || !begun_ || out_.state() == Recording::State::stopped) return;
  const std::string record = writer_.add(RecordedEffects{digest_of(effects)});
  if (fits(record)) out_.append(record);
}

}  // namespace clusterd

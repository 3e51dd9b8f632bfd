// Recording: stores the controller's inputs (codec/recording.h), so that an incident can be
// replayed. The daemon never waits for the recording and does not depend on it.
#pragma once

#include <string>
#include <string_view>

namespace clusterd {

class Recording {
 public:
  enum class State {
    stopped,       // it continues, if at all, with a new segment
    segment_full,  // the next call must be begin()
    open,
  };

  virtual ~Recording() = default;

  [[nodiscard]] virtual State state() const = 0;
  // Starts a segment. The oldest segments are deleted to keep the total size within the limit.
  virtual void begin(std::string bytes) = 0;
  virtual void append(std::string_view bytes) = 0;
  // Stops recording permanently, and logs the reason once.
  virtual void stop(const std::string& why) = 0;
};

}  // namespace clusterd

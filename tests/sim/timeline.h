// Prints the timeline of a replay: the decisions of each controller step, the history events, and
// the reasons that `status` and `explain` would have shown at that moment.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "clusterd/engine/controller.h"

namespace clusterd::sim {

class Timeline {
 public:
  using Print = std::function<void(const std::string& line)>;

  Timeline(Print print, bool every_step) : print_(std::move(print)), every_step_(every_step) {}

  // Call after each step. Prints its number, the cluster's time of day in UTC, the event and the
  // effects. Indented lines below show new history, changed reasons and excluded nodes.
  void add_step(std::uint64_t step, const Controller& controller, Instant now, const Event& event,
                const Effects& effects);
  // Call for a new daemon, or after a gap in the recording. Prints a heading.
  void begin(const Controller& controller, const std::string& product);

 private:
  // Each returns whether it appended anything to `below`.
  bool append_history(const ClusterState& state, std::string& below);
  bool append_reasons(const Controller& controller, Instant now, std::string& below);

  const Print print_;
  const bool every_step_;
  std::uint64_t next_event_ = 0;
  // The last reason of each object. Digits are removed, so that a countdown is printed only once.
  std::map<std::string, std::string> reasons_;
};

}  // namespace clusterd::sim

// InstantSchedule decides when the sender of one VM takes a point at an instant that the receiving
// node has announced (V9). It reads no clock; times are those of the steady clock.
#pragma once

#include <chrono>
#include <optional>

#include "clusterd/site/delta/data_protocol.h"
#include "resource-agents/block/capture/guest_pause.h"

namespace clusterd::site {

struct DueInstant {
  ClusterTime name;
  block::PauseWindow window;
};

class InstantSchedule {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // `every` is the plan's `instant_every` at this site, and `period` the time between cycles.
  explicit InstantSchedule(Duration every = {}, Duration period = {})
      : every_(every), period_(period) {}

  // Notes an announcement that the receiving node made between `asked` and `answered`.
  void observe(const NextInstant& next, Time asked, Time answered);
  // Returns when the cycle for the next instant should begin, or nullopt if none is known.
  [[nodiscard]] std::optional<Time> cycle_time(Time now) const;
  // Returns whether a cycle that begins now should wait for the instant, which it might else miss.
  [[nodiscard]] bool is_near(Time now) const;
  // Returns whether another announcement would hardly shorten the pause.
  [[nodiscard]] bool is_precise(Time now) const;
  // Returns the instant, once, if it is near and needs no long pause.
  [[nodiscard]] std::optional<DueInstant> take(Time now);

  // These two adapt the leads. `busy` is the duration of a cycle without its wait for an instant,
  // `preparation` the time until a capture could begin, and `delay` as in PauseOutcome.
  void note_cycle(Duration busy);
  void note_pause(Duration preparation, Duration delay);

 private:
  struct Announced {
    ClusterTime name;
    Time earliest;
    Time latest;
  };

  [[nodiscard]] bool is_ahead(Time now) const;
  [[nodiscard]] Time begin_of_cycle() const;  // precondition: an instant was announced

  Duration every_;
  Duration period_;
  Duration cycle_{0};  // the time that an ordinary cycle may need
  Duration preparation_lead_{1500};
  Duration pause_lead_{200};
  std::optional<Announced> next_;
  std::optional<Time> taken_;  // when the last instant was taken or missed
};

}  // namespace clusterd::site

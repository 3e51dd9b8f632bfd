// SensorWatch polls the sensors of this node's BMC, and posts an event when their faults change.
#pragma once

#include <functional>
#include <optional>

#include "clusterd/engine/controller.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"
#include "fencing/agent/sensor_faults.h"

namespace clusterd::node_daemon {

class SensorWatch {
 public:
  // All arguments stay valid for as long as the loop runs, and the loop must not run after this
  // object is destroyed. The callbacks run on the loop's thread. `on_alarm` is called when alarm()
  // begins or ends.
  SensorWatch(Loop& loop, const Controller& controller, std::function<void(Event)> post,
              std::function<void()> on_alarm);

  // Returns the alarm that the sensors cannot be read, or nullopt.
  [[nodiscard]] const std::optional<Notice>& alarm() const { return alarm_; }

 private:
  void tick();
  void poll();
  void publish(bool has_bmc);

  Loop& loop_;
  const Controller& controller_;
  std::function<void(Event)> post_;
  std::function<void()> on_alarm_;
  std::optional<FenceDevice> device_;  // of the last poll; nullopt: the in-band interface
  std::optional<Instant> polled_;      // the end of the last poll
  bool polling_ = false;
  agent::SensorFaults faults_;
  FaultsObserved posted_;
  std::optional<Notice> alarm_;
  Worker reader_{loop_};
};

}  // namespace clusterd::node_daemon

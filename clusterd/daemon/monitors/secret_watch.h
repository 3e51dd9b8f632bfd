// SecretWatch raises an alarm for each fence device whose secret the users of this node can read in
// the arguments of a process. It changes nothing about the use of the device.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class SecretWatch {
 public:
  // The references stay valid for as long as the loop runs, and the loop must not run after this
  // object is destroyed. `on_alarm` is called on the loop's thread when alarms() has changed.
  SecretWatch(Loop& loop, const Controller& controller, std::function<void()> on_alarm);

  [[nodiscard]] const std::vector<Notice>& alarms() const { return alarms_; }

 private:
  void tick();

  Loop& loop_;
  const Controller& controller_;
  std::function<void()> on_alarm_;
  std::map<std::string, FenceDevice> examined_;
  Instant next_reading_;
  bool reading_ = false;
  std::vector<Notice> alarms_;
  Worker reader_{loop_};
};

}  // namespace clusterd::node_daemon

// ConfigArchive: keeps the configurations that this node has applied on its disk
// (docs/design/access.md#the-audit-trail). Only the main loop may call it. A worker does all
// encoding and I/O.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tuple>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"
#include "clusterd/os/worker.h"

namespace clusterd::audit {

class ConfigArchive {
 public:
  // `node` is this node's name. `on_alarm` is called when alarm() has changed. The loop must not
  // run after the archive's destruction.
  ConfigArchive(Loop& loop, std::string file, std::string node, std::function<void()> on_alarm);

  // Saves the configuration if it may have changed, and returns whether that is so. Call it after
  // each log entry. After a failure, a later call tries again.
  bool update(const ClusterState& state);
  // Passes the reply to `done`, on the main loop.
  void query(const GetConfigurationHistory& wanted, std::function<void(const ControlReply&)> done);
  [[nodiscard]] const std::optional<Notice>& alarm() const { return alarm_; }

 private:
  class Disk;

  void on_saved(const Status& saved);

  Loop& loop_;
  const std::function<void()> on_alarm_;
  // In a new epoch, another node's state may have replaced a version with the same number.
  std::tuple<ClusterId, Epoch, ConfigVersion> seen_;
  std::size_t waiting_ = 0;  // jobs of the worker
  Loop::TimerId retry_ = Loop::kNoTimer;
  std::optional<Notice> alarm_;
  const std::shared_ptr<Disk> disk_;
  Worker worker_;
};

}  // namespace clusterd::audit

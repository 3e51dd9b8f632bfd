// MirrorGuard keeps this node's guests out of the connections of all declared mirrors, including
// those between other nodes. It raises an alarm for a guest that it cannot filter.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/controller.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class MirrorGuard {
 public:
  // The addresses and ports of each mirror, by its name.
  using Ends = std::map<std::string, std::set<std::pair<IpAddress, std::uint16_t>>>;

  // The references stay valid for as long as the loop runs, and the loop must not run after this
  // object is destroyed. `directory` is that of drbd::MirrorFiles. `on_alarm` is called on the
  // loop's thread when alarm() has changed.
  MirrorGuard(Loop& loop, const Controller& controller, std::string directory,
              std::function<void()> on_alarm);

  [[nodiscard]] const std::optional<Notice>& alarm() const { return alarm_; }

 private:
  void tick();

  Loop& loop_;
  const Controller& controller_;
  const std::string directory_;
  std::function<void()> on_alarm_;
  std::optional<Ends> ends_;  // of the last load
  Instant next_load_;
  bool loading_ = false;
  std::optional<Notice> alarm_;
  Worker loader_{loop_};
};

}  // namespace clusterd::node_daemon

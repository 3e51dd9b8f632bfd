// CalendarWatch reads this host's wall clock and certificates, and posts an event when either has
// changed.
#pragma once

#include <functional>
#include <optional>

#include "clusterd/engine/controller.h"
#include "clusterd/model/web_access.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class CalendarWatch {
 public:
  // Posts the first WallClockRead at once. All arguments stay valid for as long as the loop runs,
  // and the loop must not run after this object is destroyed. `post` runs on the loop's thread.
  CalendarWatch(Loop& loop, const Controller& controller, const WebTls& web,
                std::function<void(Event)> post);

 private:
  void poll();
  void read_certificates();

  Loop& loop_;
  const Controller& controller_;
  const WebTls& web_;
  std::function<void(Event)> post_;
  std::optional<WallClockRead> clock_;            // as last posted
  std::optional<ExpiringCertificates> expiring_;  // as last posted
  Instant next_read_;  // of the certificates; the maximum while they are being read
  Worker reader_{loop_};
};

}  // namespace clusterd::node_daemon

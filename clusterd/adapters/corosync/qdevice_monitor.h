// QdeviceMonitor: tracks whether corosync-qdevice is connected to its server. It has its own
// worker, so that a hung corosync-qdevice delays neither votes nor links. Main loop only.
#pragma once

#include <utility>

#include "clusterd/adapters/corosync/qdevice_status.h"
#include "clusterd/os/worker.h"

namespace clusterd::corosync {

class QdeviceMonitor {
 public:
  explicit QdeviceMonitor(Loop& loop) : worker_(loop) {}

  // Starts a query, unless one is in progress.
  void refresh() {
    if (std::exchange(querying_, true)) return;
    worker_.submit([this] {
      return [this, connected = qdevice_connected()] {
        querying_ = false;
        disconnected_ = connected == false;
      };
    });
  }
  // Returns true if the latest completed query reported that there is no connection.
  [[nodiscard]] bool disconnected() const { return disconnected_; }

 private:
  bool querying_ = false;
  bool disconnected_ = false;
  Worker worker_;
};

}  // namespace clusterd::corosync

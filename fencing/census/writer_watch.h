// WriterWatch proves that a daemon which is down has left nothing that can still write a replica
// (D6). All writers are in the daemon's unit, and they write through the kernel's cache.
#pragma once

#include <unistd.h>

#include <functional>
#include <future>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/time.h"
#include "clusterd/model/cluster/census.h"

namespace clusterd::census {

// Not thread-safe. The destructor waits for a flush that has begun.
class WriterWatch {
 public:
  // What the watch reads and calls.
  struct Host {
    std::string proc = "/proc";
    std::string machine_id = "/etc/machine-id";
    // Returns when all cached writes have ended. It runs on a thread, and hangs with a storage.
    std::function<void()> flush = ::sync;
  };

  explicit WriterWatch(Host host) : host_(std::move(host)) {}

  // Returns the value for Census::writers_ended, and does not block. The first call for an outage
  // that finds no process of the daemon begins a flush, and the calls after its end succeed. None
  // does on another machine, if a process is unreadable, or unless systemd runs this service.
  [[nodiscard]] std::optional<ClusterTime> ask(const DaemonOutage& outage);

 private:
  Host host_;
  std::optional<ClusterTime> flushed_for_;  // the outage for which `flush_` has begun
  std::future<void> flush_;
};

}  // namespace clusterd::census

// LibvirtWatch has a hung libvirt daemon restarted, if the cluster's settings allow that.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>

#include "clusterd/model/state.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class LibvirtWatch {
 public:
  // All run on the loop's thread.
  struct Hooks {
    std::function<const ClusterState&()> state;
    std::function<Result<std::optional<pid_t>>()> kill_if_hung;  // see DaemonKiller
    std::function<void(const std::string&)> warn;
  };

  // The loop must not run after this object is destroyed.
  LibvirtWatch(Loop& loop, Hooks hooks);

 private:
  void poll();

  Loop& loop_;
  const Hooks hooks_;
};

}  // namespace clusterd::node_daemon

// LibvirtWatch has a hung libvirt daemon restarted, if the cluster's settings allow that.
#pragma once

#include <functional>
#include <string>

#include "clusterd/engine/controller.h"
#include "clusterd/ports/loop.h"
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"

namespace clusterd::node_daemon {

class LibvirtWatch {
 public:
  // All arguments stay valid for as long as the loop runs, and the loop must not run after this
  // object is destroyed. `warn` runs on the loop's thread.
  LibvirtWatch(Loop& loop, const Controller& controller, libvirt::LibvirtHypervisor& hypervisor,
               std::function<void(const std::string&)> warn);

 private:
  void poll();

  Loop& loop_;
  const Controller& controller_;
  libvirt::LibvirtHypervisor& hypervisor_;
  std::function<void(const std::string&)> warn_;
};

}  // namespace clusterd::node_daemon

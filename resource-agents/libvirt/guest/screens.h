// Screens: connects to the VNC screens of this host's domains. It has its own threads, so that no
// user of a console can delay a VM operation.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <variant>

#include "clusterd/base/notice.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/libvirt/connection/worker_pool.h"

namespace clusterd::libvirt {

class Screens {
 public:
  explicit Screens(const std::string& uri);

  // Calls `done` once, on another thread, with a socket on which QEMU speaks VNC without asking for
  // a password, or with the cause of the failure. Only a `privileged` user gets a screen that has a
  // privileged part (domain/screen.h). Any thread may call it. `done` may outlive this object.
  void open(VmId vm, bool privileged, std::function<void(std::variant<Descriptor, Notice>)> done);

 private:
  WorkerPool pool_;
};

}  // namespace clusterd::libvirt

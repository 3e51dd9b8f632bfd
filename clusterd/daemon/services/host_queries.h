// HostQueries: serves the requests that read from this node's libvirt or disk. Main loop only.
#pragma once

#include <cstddef>

#include "clusterd/engine/controller.h"
#include "clusterd/ports/control.h"
#include "clusterd/ports/loop.h"
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"

namespace clusterd::node_daemon {

class HostQueries {
 public:
  // These queries share libvirt's worker threads with the queries that a recovery waits for.
  static constexpr std::size_t kMaxInProgress = 4;

  // All arguments stay valid for as long as the loop runs.
  HostQueries(Loop& loop, libvirt::LibvirtHypervisor& hypervisor, const Controller& controller,
              Control& control)
      : loop_(loop), hypervisor_(hypervisor), controller_(controller), control_(control) {}

  // Starts a request of RequestKind::host_query, and replies when the result is known. An invalid
  // request is rejected. Beyond kMaxInProgress the reply is ReplyCode::unavailable.
  void start(ClientId client, const ControlRequest& request);

 private:
  void get_diagnostics(ClientId client, const GetDiagnostics& wanted);
  // May be called from any thread.
  void finish_with(ClientId client, Result<std::string> text);
  void finish(ClientId client, const ControlReply& reply);

  Loop& loop_;
  libvirt::LibvirtHypervisor& hypervisor_;
  const Controller& controller_;
  Control& control_;
  std::size_t in_progress_ = 0;
};

}  // namespace clusterd::node_daemon

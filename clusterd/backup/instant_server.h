// InstantServer: the mover that serves a restore point to an instantly restored guest. The guest
// cannot read its disks without it, so it is not a child of the daemon and survives the daemon's
// restart. It exits when its directory is removed.
#pragma once

#include <string>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

class InstantServer {
 public:
  // Precondition: mover::is_safe_name(point).
  InstantServer(const block::JobOptions& options, VmId vm, const std::string& point);

  [[nodiscard]] bool alive() const;
  // Starts the server unless it is alive, and returns when its sockets accept connections. `serve`
  // needs no directory and no lease file.
  [[nodiscard]] mover::Outcome<mover::PointContent> ensure(const block::JobContext& context,
                                                           const mover::Repository& repository,
                                                           mover::Serve serve) const;
  [[nodiscard]] std::string socket(const std::string& target) const;
  [[nodiscard]] Status stop() const;
  // Stops the servers of the same VM for other points.
  [[nodiscard]] Status stop_others() const;

 private:
  [[nodiscard]] Status launch(const std::string& program, const mover::Request& request) const;

  std::string directory_;
};

// Stops the servers of all VMs that are not active on this node. Needs libvirt only if there
// is a server. Precondition: no job is running.
[[nodiscard]] Status stop_unused_instant_servers(libvirt::Session& session,
                                                 const block::JobOptions& options);

}  // namespace clusterd::backup

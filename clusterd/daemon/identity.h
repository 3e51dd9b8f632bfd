// The daemon's identity: the ids of the machine, of the kernel's boot and of this run of the daemon
// (its incarnation). Also the lock that allows only one daemon per host.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/engine/controller.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::node_daemon {

struct IdentityFiles {
  std::string machine_id;
  std::string boot_id;
  // Written by renew_boot() and usually absent. It holds the kernel's boot id and the id that
  // replaces it, and applies only during that boot.
  std::string renewed_boot;
};

// Reads the ids from their files and draws a random incarnation. Fails if a file is unreadable or
// invalid.
[[nodiscard]] Result<NodeIdentity> read_identity(NodeId node, const IdentityFiles& files);

// Makes the next read_identity() return a new boot id, so that a node that was confirmed dead but
// is still running can rejoin as if it had rebooted (R21). The caller must have verified that no VM
// of the current boot is running. Fails if the file cannot be written.
[[nodiscard]] Status renew_boot(const IdentityFiles& files);

// Locks a file in `run_dir` that only root can open. The lock lasts until the descriptor is closed
// or the process exits. Fails if another daemon holds it.
[[nodiscard]] Result<Descriptor> lock_host(const std::string& run_dir);

}  // namespace clusterd::node_daemon

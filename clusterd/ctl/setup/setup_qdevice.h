// The quorum device in the commands that change hosts over SSH: corosync-qnetd on a server outside
// the cluster, and corosync-qdevice on the nodes.
#pragma once

#include "clusterd/ctl/setup/setup_plan.h"

namespace clusterd::ctl::setup {

// The cluster's key and certificate for the server, relative to the root directory.
inline constexpr const char* kQdeviceKeys = "etc/corosync/qdevice/net/nssdb";

// Inspects the server that the user has named as HOST or HOST=ADDRESS. The result has exactly one
// address. Adds a rejection and returns nullopt if the server cannot be used.
[[nodiscard]] std::optional<Target> inspect_qnetd(Plan& plan, const std::string& argument,
                                                  const std::string& cluster);

// Adds the steps that start `server`. If `source` has no corosync.conf yet, they also give it the
// kQdeviceKeys of `cluster`. Adds a rejection if the server does not suit `hosts`.
void add_qnetd(Plan& plan, const Target& server, const Targets& hosts, const Target& source,
               const std::string& cluster);

// Adds a rejection unless the quorum device of `members`, if they have one, keeps them quorate
// while the number of nodes changes.
void check_qdevice(Plan& plan, const Targets& members);

}  // namespace clusterd::ctl::setup

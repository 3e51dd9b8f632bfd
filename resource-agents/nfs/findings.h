// What `clusterctl doctor` reports about this host's locks on NFSv4 servers.
#pragma once

#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"
#include "resource-agents/nfs/host_client.h"

namespace clusterd::nfs {

struct Finding {
  bool is_warning = false;
  Notice notice;
};

// Returns for each server with a declared storage or a VM's disk whether a failover from this host
// would wait for its lease, and why.
[[nodiscard]] std::vector<Finding> examine_locks(const Configuration& config,
                                                 const HostFiles& files = {});

}  // namespace clusterd::nfs

// Selects the stored objects that `apply --prune` deletes.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/config/check.h"

namespace clusterd::config {

struct Pruning {
  std::vector<std::string> deleted;  // paths, such as "vms.web1"
  std::vector<Finding> findings;     // the request must not be applied if one is an error
};

// Adds to `request` the deletion of the VMs, profiles, resources, mirrors, fence devices and
// repositories that `stored` has and `request.upsert` lacks. Sites and the VMs of received plans
// are kept. So are, with a warning, plans, VMs with firmware state and all objects of a kind of
// which the request declares none. It is an error if the request lacks a node, or a VM that is not
// stopped on purpose according to `status`.
[[nodiscard]] Pruning prune_undeclared(ApplyConfiguration& request, const Configuration& stored,
                                       const StatusReport& status);

// Returns an error unless all `vms` are stopped on purpose. The daemon would also delete a VM that
// is pending, or that waits for its failover.
[[nodiscard]] std::optional<Notice> check_stopped_for_pruning(std::set<std::string> vms,
                                                              const StatusReport& status);

}  // namespace clusterd::config

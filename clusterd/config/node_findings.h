// Turns a change into questions for the nodes, and their answers into findings (R44).
#pragma once

#include <vector>

#include "clusterd/config/node_facts.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/config/check.h"

namespace clusterd::config {

// In both functions, `request` has its generated XML, and `orders` are the volumes that it lacks.
// `kept` are those that an earlier attempt has filled, with the fingerprint of their image.

// Returns the distinct questions about the new needs of the VMs, and about the images. What exceeds
// a limit is not asked, and is later reported as not checked.
[[nodiscard]] Questions node_questions(const ApplyConfiguration& request,
                                       const Configuration& stored,
                                       const std::vector<VolumeOrder>& orders,
                                       const std::vector<VolumeOrder>& kept);

struct NodeFindings {
  std::vector<Finding> findings{};
  std::vector<ExpectedProblem> problems{};  // for ApplyConfiguration::problems of the review
};

// What every node that may run a VM is known to lack is an error, unless the request restores
// earlier declarations, the VM runs already or is unmanaged, or a restore could create it. For a
// stopped VM, only bridges and images are errors. Anything else that is missing or was not checked
// is a warning. Sets the fingerprints of `orders`. Cannot fail.
[[nodiscard]] NodeFindings node_findings(const ApplyConfiguration& request,
                                         const Configuration& stored,
                                         std::vector<VolumeOrder>& orders,
                                         const std::vector<VolumeOrder>& kept,
                                         const NodeFacts& facts);

}  // namespace clusterd::config

// Shows the changes of domain XML in the output of `clusterctl apply`.
#pragma once

#include <string>

#include "clusterd/ctl/core/session.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::ctl {

// Adds "vm" and "diff" to each of a review's `changes` that replaces the XML of a VM. `stored`
// has the new names of the VMs that the change renames.
void add_xml_diffs(const Configuration& stored, const Declarations& applied, Json& changes);

// Returns the lines for a change that has a "diff", including when the change takes effect.
[[nodiscard]] std::string format_xml_change(const Json& change);

}  // namespace clusterd::ctl

// Recognizes the VMs that files declare under a new name: by their UUID or, if they have none, by
// `renamed_from` (protocol rule V17).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/vm_renames.h"

namespace clusterd::config {

// Adds the old names to the deletions of `request`, and gives the VMs their new names in `stored`
// and `storage`, so that the rest of the plan treats them as unchanged. The XML of `request` need
// not be generated yet. Changes nothing if a finding is an error.
[[nodiscard]] std::vector<Finding> apply_renames(ApplyConfiguration& request, Configuration& stored,
                                                 StorageReport& storage);

// Returns an error for each new VM without a UUID that has a former name of a stored VM, unless the
// files also declare that VM: they may be older than the rename. `stored` has the result of
// apply_renames(). The user has asked for the VMs in `fresh` to be new ones.
[[nodiscard]] std::vector<Finding> check_former_names(const Declarations& files,
                                                      const Configuration& stored,
                                                      const std::set<std::string>& fresh);

// Returns the domain XML with the name `vm` if it has one of the names in `former`, and otherwise
// as it is. The user's XML file therefore needs no edit for a rename.
[[nodiscard]] std::string without_former_name(std::string xml, const std::string& vm,
                                              const std::set<std::string>& former);

// Returns with_renamed_vms(), with the new names also in the domain XML.
[[nodiscard]] Configuration with_renamed_domains(const Configuration& config,
                                                 const VmRenames& renames);

// Returns the declarations that rename the stored VM `from`, and change nothing else.
[[nodiscard]] Declarations declare_rename(const Configuration& stored, const std::string& from,
                                          const std::string& to);

}  // namespace clusterd::config

// The keys of generated hardware that get their defaults once, and are then stored with the VM
// (docs/design/configuration.md#generated-xml).
#pragma once

#include <string>

#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/hardware.h"

namespace clusterd::config {

// Returns whether a VM that is not stored was created before hardware had versions, as far as its
// declaration shows that. `vm` has passed assign_identities(), and nothing else.
[[nodiscard]] bool predates_hardware_versions(const std::string& cluster, const std::string& name,
                                              const VmDeclaration& vm);

// Fills in the version, the CPU, the machine type and the time zone, and gives the version its
// stored form. `before` is the stored hardware, which is unset for a new VM.
void complete_hardware_defaults(VmHardware& hardware, const VmHardware& before,
                                const HostDefaults& hosts, const ClusterSettings& cluster);

// Gives stored hardware the form of a declaration, in which version 1 is explicit.
void declare_hardware_version(VmHardware& hardware);

}  // namespace clusterd::config

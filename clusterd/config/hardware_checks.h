// Checks the keys of generated hardware that describe the processor, the boot order and the buses.
#pragma once

#include <vector>

#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/hardware.h"

namespace clusterd::config {

// Returns errors and warnings, with paths below the VM such as ".boot". `hardware` has passed
// complete_hardware_defaults(). `stored` is null for a VM that is not stored. `existed` is true for
// such a VM if an earlier release has accepted it, so that nothing may block its rebuild.
[[nodiscard]] std::vector<Finding> check_generated_hardware(const VmHardware& hardware,
                                                            Resources size,
                                                            const HostDefaults& hosts,
                                                            const VmDeclaration* stored,
                                                            bool existed);

}  // namespace clusterd::config

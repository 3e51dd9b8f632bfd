// Has libvirt validate a domain's XML without defining or starting the domain
// (docs/design/devices.md#forecasts).
#pragma once

#include <libvirt/libvirt.h>

#include <string>

#include "resource-agents/readiness/definition_queue.h"

namespace clusterd::readiness {

// Returns whether libvirt and QEMU support the XML with which the VM `name` would start. An error
// about a resource of the host is no rejection, because each resource has a check of its own.
// Blocks for as long as libvirt hangs.
[[nodiscard]] Validation validate_domain(virConnect* connection, const std::string& name,
                                         const DomainDefinition& definition);

}  // namespace clusterd::readiness

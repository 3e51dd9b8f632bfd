// Finds the active domain of a VM. Every call can block.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::block {

// Returns null only if libvirt confirms that the VM is not active here. Connects if necessary.
[[nodiscard]] Result<libvirt::Domain> find_active_domain(libvirt::Session& session, VmId vm);

// Returns the live XML of the VM, or an empty string if libvirt confirms that it is not active
// here.
[[nodiscard]] Result<std::string> running_xml(libvirt::Session& session, VmId vm);

// Returns true if the guest's processors run.
[[nodiscard]] bool is_guest_running(virDomainPtr domain);

}  // namespace clusterd::block

// What a restore does to the guest whose disks it replaces. Every call can block.
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "resource-agents/backup/job_context.h"
#include "resource-agents/backup/protocol/protocol.h"

namespace clusterd::backup {

// Returns null only if libvirt confirms that the VM is not active here. Connects if necessary.
[[nodiscard]] Result<libvirt::Domain> find_active_domain(libvirt::Session& session, VmId vm);

// Returns the live XML of the VM, or an empty string if libvirt confirms that it is not active
// here.
[[nodiscard]] Result<std::string> running_xml(libvirt::Session& session, VmId vm);

// Returns true if the guest's processors run.
[[nodiscard]] bool is_guest_running(virDomainPtr domain);

// Destroys the guest, and succeeds once it is not active. Of the disks `tracked`, it returns the
// changes since earlier restore points, for which it pauses the guest first. A disk whose changes
// cannot be read is omitted. Fails if another program is migrating the guest, or has done so.
[[nodiscard]] Result<mover::Changes> end_guest(JobContext& context,
                                               const mover::Repository& repository, VmId vm,
                                               const std::set<std::string>& tracked);

}  // namespace clusterd::backup

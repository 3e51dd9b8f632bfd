// Which QEMU processes does this pid namespace have? "No such domain" of libvirt alone is weak
// (R23). A daemon that lost /run forgets domains whose processes run on; one that cannot kill a
// process within 80 s calls its domain destroyed.
#pragma once

#include <sys/types.h>

#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::libvirt {

// The users besides root that QEMU may run as. nullopt: not known, so every user may be one.
using QemuUsers = std::optional<std::set<uid_t>>;

// Processes that carry `-uuid UUID` in their command line, by VM; also those that were killed and
// cannot end, as the kernel waits for their disk: what they wrote last may still land. An error if
// one of these does not tell whose it is. Who has ended and was not waited for is not among them.
// Reading the command line of a process may block with it: call it on a worker.
//
// A process is ignored if it belongs neither to root nor to one of `users`, or if it runs in a
// container, that is, in a PID namespace below the caller's. Other namespaces do not make a
// container: libvirt gives each QEMU its own mount namespace.
[[nodiscard]] Result<std::map<VmId, pid_t>> processes_by_uuid(
    const QemuUsers& users, const std::string& proc_directory = "/proc");

}  // namespace clusterd::libvirt

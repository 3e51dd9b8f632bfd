// Decides whether the disks of this host's guests may use I/O threads.
#pragma once

#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

// Returns whether aborts_with_io_threads() holds for this host's QEMU, or its version is unknown.
// Precondition: `session` is connected.
[[nodiscard]] bool must_drop_io_threads(Session& session);

}  // namespace clusterd::libvirt

// Classifies the error of a failed virDomainCreateXML call
// (docs/design/placement.md#failed-starts).
#pragma once

#include <string_view>

#include "clusterd/model/vm/start_error.h"

namespace clusterd::libvirt {

// Returns the start error for a libvirt error: `code` is a virErrorNumber, `domain` a
// virErrorDomain. `message` is read only if libvirt has no specific code for the failure, as for
// every error of QEMU itself. Cannot fail: any other error is `unrecognized`.
[[nodiscard]] StartError classify_start_error(int code, int domain, std::string_view message);

// Returns whether libvirt's `message` reports that a QEMU process has exited. If the guest still
// runs on the source of a failed migration, that process was the one on the target.
[[nodiscard]] bool reports_qemu_exit(std::string_view message);

}  // namespace clusterd::libvirt

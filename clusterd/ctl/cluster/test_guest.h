// The test guest, with which a host proves that it can run a VM. It is the canary of a drill, as a
// helper domain with a read-only disk. It passes when the BIOS has loaded it and it has run.
#pragma once

#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/os/file.h"

namespace clusterd::ctl {

// Returns the domain types, "kvm" or "qemu", that a host must be able to run: those of the running
// VMs. Without any, it is `own_type` from its clusterd.yaml, unless all declared VMs are emulated.
// A host that is set to emulate and lacks KVM is only asked to emulate.
[[nodiscard]] std::set<std::string> accelerators_to_test(const Configuration& config,
                                                         const StatusReport& status,
                                                         const std::string& own_type, bool has_kvm);

// Writes the guest's disk, and returns a lock that excludes other tests while it is open. Needs
// root. A failure is no evidence against the hypervisor.
[[nodiscard]] Result<File> prepare_test_guest();

// Starts the prepared guest at the local libvirt `uri`, waits up to 60 seconds until it has run,
// and destroys it. Fails with the error of libvirt or QEMU.
[[nodiscard]] Status run_test_guest(const std::string& uri, const std::string& accelerator);

}  // namespace clusterd::ctl

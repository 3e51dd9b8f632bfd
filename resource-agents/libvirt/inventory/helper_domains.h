// Helper domains: transient domains that a backup job creates for itself, such as the copy in a
// restore test. They are not VMs of the cluster, so the inventory does not report them.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

inline constexpr const char* kHelperNamePrefix = "clusterd-";

struct HelperIdentity {
  VmId uuid;         // a reserved prefix and a random rest
  std::string name;  // clusterd-PURPOSE-TAG
  std::string tag;   // eight random hex digits, for the names of other objects on the host
};

// Returns an identity that has not been used before. `purpose` is one short word.
[[nodiscard]] HelperIdentity new_helper_identity(const std::string& purpose);

// Returns true if both the UUID and the name have the form of new_helper_identity().
[[nodiscard]] bool is_helper_domain(VmId uuid, const std::string& name);

// Returns the file of a helper domain's UEFI variables. They are in the clear, so they stay in
// libvirt's local directory `nvram_dir`, like those of a VM.
[[nodiscard]] std::string helper_variables(const std::string& nvram_dir, VmId uuid);

// Destroys the domain, and succeeds if it does not exist. Precondition: `session` is connected.
[[nodiscard]] Status remove_helper_domain(Session& session, VmId uuid);

// Destroys all helper domains. libvirt does that by itself when their connection closes, unless
// libvirtd was restarted meanwhile. Also removes the TPM state and the UEFI variables that a
// crash has left. Precondition: `session` is connected, and no job is running.
[[nodiscard]] Status remove_helper_domains(Session& session, const std::string& swtpm_dir,
                                           const std::string& nvram_dir);

}  // namespace clusterd::libvirt

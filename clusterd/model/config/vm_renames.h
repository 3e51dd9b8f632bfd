// Renamed VMs. The UUID identifies a VM, so one that is declared under another name is still the
// same VM (protocol rule V17).
#pragma once

#include <map>
#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// The new names, by the old ones. They apply at the same time, so two VMs may swap their names.
using VmRenames = std::map<std::string, std::string>;

// Returns the VMs that have another name in `after`. A VM that takes the name of one that is
// deleted is omitted, because the earlier configuration cannot hold both under that name.
[[nodiscard]] VmRenames renamed_vms(const VmDeclarations& before, const VmDeclarations& after);

// Returns the name that the VM `name` has after the renames.
[[nodiscard]] const std::string& name_after(const VmRenames& renames, const std::string& name);

// Returns `config` with the new names, as keys and in the rules of its VMs, profiles and recovery
// plans. The domain XML stays as it is. Precondition: each old name is declared, and each new one
// is either free or renamed itself.
[[nodiscard]] Configuration with_renamed_vms(Configuration config, const VmRenames& renames);

// Returns `config` with only the keys of its VMs renamed, so that a comparison with the later
// configuration pairs the right VMs, and shows the rules that have changed.
[[nodiscard]] Configuration with_renamed_keys(Configuration config, const VmRenames& renames);

}  // namespace clusterd

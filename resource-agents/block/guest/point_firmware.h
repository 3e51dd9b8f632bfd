// Moves UEFI variables and TPM state between a point and the files that libvirt uses.
#pragma once

#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/firmware.h"
#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::block {

using FirmwareContents = std::map<FirmwareKind, std::string>;

// Returns the current content of the VM's files. That of a stopped VM comes from `replicated`,
// because it may have run elsewhere (R32). Fails if a file that the VM has had is missing.
[[nodiscard]] Result<FirmwareContents> read_firmware(libvirt::FirmwareStore& store, VmId vm,
                                                     const FirmwarePaths& paths,
                                                     const FirmwareFiles& replicated, bool active);

// Replaces each of `paths` for which `contents` has a file. Creates the directories of a TPM.
[[nodiscard]] Status install_firmware(const FirmwareContents& contents, const FirmwarePaths& paths);

}  // namespace clusterd::block

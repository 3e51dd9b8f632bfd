// Moves UEFI variables and TPM state between a point and the files that libvirt uses.
#pragma once

#include <map>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/firmware.h"
#include "resource-agents/backup/protocol/manifest.h"
#include "resource-agents/libvirt/firmware_store.h"

namespace clusterd::backup {

// Returns the current content of the VM's files. That of a stopped VM comes from `replicated`,
// because it may have run elsewhere (R32). Fails if a file that the VM has had is missing.
[[nodiscard]] Result<std::map<FirmwareKind, std::string>> read_firmware(
    libvirt::FirmwareStore& store, VmId vm, const FirmwarePaths& paths,
    const FirmwareFiles& replicated, bool active);

// Returns the point's file of this kind, or null.
[[nodiscard]] const std::string* firmware_in(const mover::Manifest& manifest, FirmwareKind kind);

// Replaces each of `paths` for which the point has a file. Creates the directories of a TPM.
[[nodiscard]] Status install_firmware(const mover::Manifest& manifest, const FirmwarePaths& paths);

}  // namespace clusterd::backup

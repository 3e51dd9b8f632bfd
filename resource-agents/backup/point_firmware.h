// Writes the UEFI variables and the TPM state of a restore point to the files that libvirt uses.
#pragma once

#include "clusterd/base/result.h"
#include "clusterd/model/firmware.h"
#include "resource-agents/backup/protocol/manifest.h"

namespace clusterd::backup {

// Returns the point's file of this kind, or null.
[[nodiscard]] const std::string* firmware_in(const mover::Manifest& manifest, FirmwareKind kind);

// Replaces each of `paths` for which the point has a file. Creates the directories of a TPM.
[[nodiscard]] Status install_firmware(const mover::Manifest& manifest, const FirmwarePaths& paths);

}  // namespace clusterd::backup

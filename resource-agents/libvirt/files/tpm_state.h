// Preserves the state of an emulated TPM that libvirt is about to delete (R32).
//
// libvirt deletes the state of a transient domain when the domain stops, unless the domain was
// started with persistent_state='yes'. That attribute cannot be added to a running domain. The qemu
// hook therefore keeps hard links to the state files in `<directory>/UUID.clusterd`, and links them
// back before the next start. The files keep their owner and mode.
#pragma once

#include <filesystem>

#include "clusterd/base/result.h"
#include "clusterd/base/uuid.h"

namespace clusterd::libvirt {

// Returns the directory in which save_tpm_state() keeps the state.
[[nodiscard]] std::filesystem::path saved_tpm_directory(const std::filesystem::path& directory,
                                                        const Uuid& domain);

// Saves the state in `<directory>/UUID`, where `directory` is libvirt's swtpm storage directory.
// Keeps an earlier saved state if there is no current one. Returns an error if a file cannot be
// saved.
[[nodiscard]] Status save_tpm_state(const std::filesystem::path& directory, const Uuid& domain);

// Puts the saved files back, except those that exist, and then removes the saved state. Does
// nothing if no state is saved. Returns an error, and keeps the saved state, if a file cannot be
// restored.
[[nodiscard]] Status restore_tpm_state(const std::filesystem::path& directory, const Uuid& domain);

}  // namespace clusterd::libvirt

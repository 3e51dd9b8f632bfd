// Distinguishes the outgoing migrations of other programs from those of clusterd.
//
// libvirt has no hook for the start of an outgoing migration, and its API does not return a job's
// flags. Both are in the status file that libvirt keeps for each active domain, from the start of
// the job until after the `stopped` hook (qemuDomainObjPrivateXMLFormatJob in libvirt's source).
// Reading the file needs no libvirt call, so the hook can use it and a hung QEMU cannot block it.
#pragma once

#include <libvirt/libvirt.h>

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::libvirt {

inline constexpr const char* kStatusDirectory = "/run/libvirt/qemu";

// clusterd's migrations have all kOwnMigrationFlags, and may add only kOptionalMigrationFlags.
inline constexpr unsigned kOwnMigrationFlags =
    VIR_MIGRATE_PEER2PEER | VIR_MIGRATE_PAUSED | VIR_MIGRATE_ABORT_ON_ERROR;
inline constexpr unsigned kOptionalMigrationFlags =
    VIR_MIGRATE_LIVE | VIR_MIGRATE_AUTO_CONVERGE | VIR_MIGRATE_TLS | VIR_MIGRATE_PARALLEL;

[[nodiscard]] constexpr bool are_own_migration_flags(unsigned flags) {
  return (flags & ~kOptionalMigrationFlags) == kOwnMigrationFlags;
}

// Returns true if the domain `name` has an outgoing migration job with other flags than those of
// clusterd, or is paused for a migration and has no job: libvirt leaves the source in that state if
// the client disconnects before the confirmation, and the destination may be running. A job of an
// unknown kind counts too. Returns false otherwise, also if the domain is not active. Fails if the
// status file cannot be read.
[[nodiscard]] Result<bool> migrates_externally(const std::string& name,
                                               const std::string& directory = kStatusDirectory);

// Returns true if libvirt is saving the domain `name` to a file. Fails like the above.
[[nodiscard]] Result<bool> is_being_saved(const std::string& name,
                                          const std::string& directory = kStatusDirectory);

}  // namespace clusterd::libvirt

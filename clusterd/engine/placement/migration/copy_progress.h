// The progress of a live migration, for display.
#pragma once

#include <cstdint>

#include "clusterd/model/placement/migration.h"

namespace clusterd {

// Returns the share of the guest's memory that has been copied, from 0 to 100.
[[nodiscard]] std::uint64_t percent_copied(const CopyProgress& copy);

// Returns notice::migration_copy_progress.
[[nodiscard]] Notice copy_notice(const CopyProgress& copy);

}  // namespace clusterd

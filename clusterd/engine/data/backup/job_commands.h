// Translates the requests of operators into log entries.
#pragma once

#include <cstdint>
#include <optional>
#include <variant>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Return the entry for a request, or the reason to reject it.
[[nodiscard]] std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                                 const BackupCommand& request);
[[nodiscard]] std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                                 const CancelBackup& request);

}  // namespace clusterd

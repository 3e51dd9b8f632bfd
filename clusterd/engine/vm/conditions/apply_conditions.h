// Applies the reports about node conditions (R36).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Stores the sender's conditions and adds the changes to the history. Rejects the entry unless it
// comes from the current daemon of a synced member.
std::optional<Notice> on(ApplyContext& entry, const ReportConditions& body);

}  // namespace clusterd

// Applies the log entries that change the view or the phase of a member. Each handler returns the
// reason if it rejects the entry.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Never rejects the entry: ViewProtocol validates an InstallView before it is applied.
std::optional<Notice> on(ApplyContext& entry, const InstallView& body);
std::optional<Notice> on(ApplyContext& entry, const CommitView& body);
std::optional<Notice> on(ApplyContext& entry, const Synced& body);
std::optional<Notice> on(ApplyContext& entry, const Demote& body);
std::optional<Notice> on(ApplyContext& entry, const Leave& body);

}  // namespace clusterd

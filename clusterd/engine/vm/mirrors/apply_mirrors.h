// Applies the log entries about mirrors, and keeps ClusterState::mirrors in step with the
// configuration and with the holders of the VMs.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Only stores the report. settle_mirrors() draws the conclusions.
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportMirror& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const MirrorCommandEntry& body);

// Records the copies that `next` moves to other nodes, as Mirror::leaving. Call it before `next`
// replaces the configuration, which has their settings.
void begin_mirror_moves(ClusterState& state, const Configuration& next);

// Creates, changes and erases the records of mirrors as they are declared, and finds their VMs.
// Takes O(VMs) if there is a mirror.
void follow_mirror_declarations(ClusterState& state);

// Runs after every log entry, before the tasks are settled. `reconfigured` means that the entry has
// changed the configuration. It changes no VM.
void settle_mirrors(ClusterState& state, const Body& body, bool reconfigured);

}  // namespace clusterd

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

// Records that the daemon `member` of the view has joined, or stays in the view that has replaced
// `before`. It keeps a replaced machine and a dead boot from being synced (R16). Cannot fail.
void admit_member(ApplyContext& entry, NodeId id, Member& member, const ActiveView& before,
                  bool cold_start);
// Records that these nodes may have booted since the cluster last had their reports (R5).
void note_booted(ClusterState& state, const FlatSet<NodeId>& booted);

}  // namespace clusterd

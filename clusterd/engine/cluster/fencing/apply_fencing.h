// Applies the log entries that confirm the death of a node, by fence device (R16 to R19) or by
// watchdog (R20). Each handler returns the reason if it rejects the entry.
#pragma once

#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const OperatePower& body);
std::optional<Notice> on(ApplyContext& entry, const PowerOperationResult& body);
std::optional<Notice> on(ApplyContext& entry, const FoundOff& body);
std::optional<Notice> on(ApplyContext& entry, const NotifyFenced& body);
std::optional<Notice> on(ApplyContext& entry, const ReportWatchdog& body);
std::optional<Notice> on(ApplyContext& entry, const WatchdogExpired& body);

// Records that a boot (one run of a host's kernel) has ended. `observer` removes it as a holder of
// all VMs and ends its operations (R16). The VMs may then start elsewhere, so the caller must have
// proof. The boot must not be in the view. `detail` describes the proof, and `devices` holds the
// outcome for each device of a fence.
void record_death(ClusterState& state, const NodeObserver& observer, const NodeBoot& host,
                  DeathCause cause, Notice detail, FlatMap<std::string, Outcome> devices = {});

// Adds the nodes lost since `fence` or Loss::unclear_fence began to Loss::lost_during_fence of node
// `id`. A miswired device may have powered off one of them instead (R17).
void note_losses_during_fence(ClusterState& state, NodeId id, const PowerOperation& fence);

// Discards all WatchdogExpired reports, which are valid only within one view (R20).
void clear_watchdog_expiries(ClusterState& state);

// Returns a warning about lost nodes whose armed watchdogs a `disarm` cannot reach, or nullopt.
[[nodiscard]] std::optional<Notice> unreachable_watchdogs(const ClusterState& state);

}  // namespace clusterd

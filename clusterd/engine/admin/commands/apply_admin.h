// Applies configuration changes and operator commands. Each handler returns the rejection, or
// nullopt if the entry took effect. Handlers never run the scheduler or admission control. The
// proposing node does that (proposal.h) and puts the result into the entry as a Decision. A handler
// returns notice::proposal_stale if that is missing or out of date.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/placement/reserve/decision.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const ChangeConfiguration& body);
std::optional<Notice> on(ApplyContext& entry, const ApplyOffer& body);
std::optional<Notice> on(ApplyContext& entry, const ReportSiteTask& body);
std::optional<Notice> on(ApplyContext& entry, const VmCommandEntry& body);
std::optional<Notice> on(ApplyContext& entry, const NodeCommandEntry& body);
std::optional<Notice> on(ApplyContext& entry, const ClusterCommandEntry& body);
std::optional<Notice> on(ApplyContext& entry, const PairSiteEntry& body);
std::optional<Notice> on(ApplyContext& entry, const AcceptState& body);
std::optional<Notice> on(ApplyContext& entry, const CredentialCommandEntry& body);
std::optional<Notice> on(ApplyContext& entry, const AcknowledgeAlarmEntry& body);
std::optional<Notice> on(ApplyContext& entry, const UnacknowledgeAlarmEntry& body);
std::optional<Notice> on(ApplyContext& entry, const DrillCommandEntry& body);

// Returns why the VM cannot be migrated, regardless of capacity, or nullopt. Precondition:
// `state` contains the VM.
[[nodiscard]] std::optional<Notice> check_migrate_command(const ClusterState& state,
                                                          const VmCommandEntry& body);

// Returns the state of `vm` after the command if the command makes a VM run that was not meant to
// run, and nullopt otherwise. Such a command needs capacity, so admission control applies (R27).
[[nodiscard]] std::optional<VmState> new_demand(const VmState& vm, VmCommandKind kind,
                                                ClusterTime now);

}  // namespace clusterd

// The phases of a switchover, a failover, a reprotect and a failback. All progress is replicated,
// so an operation continues after any interruption.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// An operation stops waiting for its VMs to start and to answer after this time.
inline constexpr Duration kSiteStartTimeout = std::chrono::minutes(15);

struct SitePlan {
  std::vector<AdvancePlan> intents;
  std::optional<ClusterTime> next;  // when the plan changes even if the state does not
};

// Returns the plans that can take a step. Takes O(plans + members of plans with an operation).
[[nodiscard]] SitePlan plan_sites(const ClusterState& state, ClusterTime now);

// Returns why the owner cannot begin a switchover, or nullopt. Precondition: the plan exists.
[[nodiscard]] std::optional<Notice> switchover_blocker(const ClusterState& state,
                                                       const std::string& name);
// Returns whether the open switchover still needs the final delta of this member.
[[nodiscard]] bool needs_final_delta(const ClusterState& state, const PlanState& plan,
                                     const VmId& id);

// The precondition of these functions is that the plan has an open operation.

// Returns what has to be repaired before the operation can continue, or nullopt.
[[nodiscard]] std::optional<Notice> operation_blocker(const ClusterState& state,
                                                      const std::string& name);
// Returns the names of the members for which the current phase is not complete.
[[nodiscard]] std::vector<std::string> pending_members(const ClusterState& state,
                                                       const std::string& name);
// Returns what the operation waits for.
[[nodiscard]] Notice operation_progress(const ClusterState& state, const std::string& name);

std::optional<Notice> on(ApplyContext& entry, const AdvancePlan& body);

// Returns why the report of a task must be rejected, or nullopt.
[[nodiscard]] std::optional<Notice> site_task_rejection(const ApplyContext& entry,
                                                        const ReportSiteTask& body);
// Applies a report that has passed that check. RecoveredVm::domain is the caller's concern.
void end_site_task(ApplyContext& entry, const ReportSiteTask& body);

}  // namespace clusterd

// When and where a VM is tried again after a failed start (docs/design/placement.md#failed-starts).
//
// These rules only order and delay attempts. Placement applies the hard rules as for any start, and
// `apply` checks for every attempt that the VM cannot be active elsewhere (R5).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// The time between the beginnings of two attempts on one node after a transient error. A VM must
// run within 5 s after the lock on its disk image is released; this leaves 3 s for the start.
inline constexpr Duration kTransientRetry{2000};
// A transient error may be local to a node, so a "sweep" tries all other nodes after this time ...
inline constexpr Duration kFirstSweep{10000};
// ... and again at this interval.
inline constexpr Duration kSweepInterval{60000};
// The first delay after any other error. It doubles with each failure, up to timers.failed_retry.
inline constexpr Duration kFirstSlowRetry{15000};

// ---- recording ---------------------------------------------------------------------------------

// Records that `operation`, a start by a member of the view, has failed at state.time. Returns true
// if the error is new for that node, and therefore worth an event in the history.
[[nodiscard]] bool record_start_failure(const ClusterState& state, VmState& vm,
                                        const VmOperation& operation, StartError error,
                                        const std::string& message);
// Ends the series of failed starts, because the VM is active on `node`. The errors that are
// specific to other nodes are kept.
void record_start_success(VmState& vm, NodeId node);

// ---- planning ----------------------------------------------------------------------------------

// Returns how long an error that is not transient is remembered: six times timers.failed_retry, and
// at least 10 minutes.
[[nodiscard]] Duration start_error_retention(const Timers& timers);
// Returns the VM's last failed start on `node`, or nullptr if there is none, if it has expired, or
// if the daemon that attempted it is no longer a member.
[[nodiscard]] const FailedStart* failed_start(const ClusterState& state, const VmState& vm,
                                              NodeId node, ClusterTime now);
// Returns the nodes on which the VM has failed to start with an error of that node, before it ran
// on another one. The reserve does not count on them while failed_start() returns that error.
[[nodiscard]] FlatSet<NodeId> nodes_with_start_errors(const ClusterState& state, const VmState& vm,
                                                      ClusterTime now);
// Returns true if a start on `node` repeats one that has failed since the VM last ran.
[[nodiscard]] bool is_retry(const ClusterState& state, const VmState& vm, NodeId node,
                            ClusterTime now);
// Returns the failure that forbids an attempt on `node` at `now`, or nullptr. If it is transient,
// the VM waits with capacity reserved on the node; any other error excludes the node.
[[nodiscard]] const FailedStart* delaying_failure(const ClusterState& state, const VmState& vm,
                                                  NodeId node, ClusterTime now);
// Returns the exclusion of `node` for a delaying failure that is not transient.
[[nodiscard]] std::optional<Exclusion> start_exclusion(const ClusterState& state, const VmState& vm,
                                                       NodeId node, ClusterTime now, Detail detail);
// Returns the node's position in the order of attempts; smaller is earlier. All nodes have rank 0
// for a VM without failed starts. The rank takes precedence over every placement preference.
[[nodiscard]] std::uint64_t retry_rank(const ClusterState& state, const VmState& vm, NodeId node,
                                       ClusterTime now);
// Returns false if the start is expected to fail again on `node`, so that no other VM may be
// preempted for it there.
[[nodiscard]] bool may_preempt_on(const ClusterState& state, const VmState& vm, NodeId node,
                                  ClusterTime now);
// Returns the time of the VM's last failed start, or zero if the VM has run since.
[[nodiscard]] ClusterTime last_start_failure(const VmState& vm);
// Lowers `next` to the time of the earliest retry that becomes due after `now`.
void schedule_retry(const VmState& vm, ClusterTime now, std::optional<ClusterTime>& next);

// ---- reporting ---------------------------------------------------------------------------------

// Returns a notice with the error's meaning, its code and libvirt's message, which may be empty.
[[nodiscard]] Notice describe(StartError error, const std::string& message);
// Returns failed_start() as a report.
[[nodiscard]] std::optional<StartErrorReport> report_start_error(const ClusterState& state,
                                                                 const VmState& vm, NodeId node,
                                                                 ClusterTime now);
// Returns the error that keeps the VM from running: the latest transient error if there is one,
// otherwise the latest error. Returns nullopt if no start has failed since the VM last ran.
[[nodiscard]] std::optional<StartBlockedReport> report_start_blocked(const ClusterState& state,
                                                                     const VmState& vm,
                                                                     ClusterTime now);
// Returns the cause and the next step. `exhausted` is the result of starts_exhausted (placement.h).
[[nodiscard]] Notice describe(const StartBlockedReport& blocked, const std::string& vm,
                              bool exhausted);

}  // namespace clusterd

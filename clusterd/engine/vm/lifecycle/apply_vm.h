// Handlers of the log entries that report, start and stop VMs. They reject a start while the VM may
// be active on another boot (R5), so that neither a scheduler bug nor a second coordinator can
// start a VM twice (S1).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportVm& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportAbsent& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const GuestRebooted& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const InventoryDone& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const StartVm& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const StopVm& body);

// Returns the VmState::operation or VmState::stale_target that `result` refers to, or nullptr.
[[nodiscard]] const VmOperation* operation_of(const ClusterState& state,
                                              const VmOperationResult& result);

// Applies the result of a start or stop, and rejects a result that refers to no open operation.
// Precondition: operation_of() is not a migration.
[[nodiscard]] std::optional<Notice> on_start_or_stop_result(ApplyContext& entry,
                                                            const VmOperationResult& body);

// The following functions are shared with the handlers of other kinds of VM operation.

// Rejects a result unless it refers to an open operation and comes from its executor.
[[nodiscard]] std::optional<Notice> check_result(const ApplyContext& entry,
                                                 const VmOperationResult& body);

// Returns the daemon's reason for the result, or else the hypervisor's message, or else nullopt.
[[nodiscard]] std::optional<Notice> result_reason(const VmOperationResult& result);

// Marks the outcome of `operation` as unknown. It stays open until its executor reports again.
void mark_unknown(VmOperation& operation, const VmOperationResult& result);

// Returns why the entry may neither start nor migrate the VM, on any node; nullopt if it may.
// `generation` is the one on which the intent was planned (R6).
[[nodiscard]] std::optional<Notice> check_run(const ApplyContext& entry, VmId id,
                                              Generation generation);

// Returns the operation that the entry opens. Precondition: `executor` is a member of the view.
[[nodiscard]] VmOperation new_operation(const ApplyContext& entry, VmOpKind kind,
                                        const NodeBoot& executor, Cause cause, Duration timeout);

// Returns whether a start of the declared VM adds a panic device to its domain.
[[nodiscard]] bool reports_panics(const ClusterState& state, const VmState& vm);

}  // namespace clusterd

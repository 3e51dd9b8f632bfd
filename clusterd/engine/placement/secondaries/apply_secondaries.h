// Applies the log entries about the secondaries of fault-tolerant VMs (F1 to F3), and defines the
// task that synchronizes one.
#pragma once

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const AddSecondary& body);
std::optional<Notice> on(ApplyContext& entry, const VoidSecondary& body);
std::optional<Notice> on(ApplyContext& entry, const TakeOver& body);
std::optional<Notice> on(ApplyContext& entry, const ReportPair& body);

extern const TaskType kProtectTask;

// Returns how far the VM's secondary has come. Precondition: it has one. Cannot fail.
[[nodiscard]] Notice describe_secondary(const ClusterState& state, const VmState& vm);

}  // namespace clusterd

// Decides when failed starts and migrations are held against a node.
//
// A failure may be the fault of the VM, or of the source of a migration. It therefore concerns
// other VMs only after another node has taken the same VM at the first attempt. The record does not
// expire, because time repairs nothing: only a guest that runs on the node ends it.
//
// The functions that record do nothing below kRunFailuresLevel. None of them can fail.
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Records that the VM has started on `node`. Call it before record_start_success().
void record_started_vm(ClusterState& state, const VmId& id, const VmState& vm, NodeId node);
// Records that a migration of the VM to `node` has succeeded. Call it before its MigrationState is
// reset.
void record_received_vm(ClusterState& state, const VmId& id, const VmState& vm, NodeId node);
// Records that QEMU has exited on `node` while it was receiving the VM.
void record_failed_receipt(ClusterState& state, const VmId& id, NodeId node,
                           const std::string& error);
// Record the result of a test guest. Precondition: the node is in the state.
void record_passed_test(ClusterState& state, NodeId node);
void record_failed_test(ClusterState& state, NodeId node, const std::string& error);

// Returns why the node is not expected to run any VM, or nullopt.
[[nodiscard]] std::optional<Notice> general_run_failure(const NodeState& node);
// Returns whether the node is not expected to run this VM. It creates no notice.
[[nodiscard]] bool fails_to_run(const NodeState& node, const VmId& vm);
// Returns the reason for that. Precondition: fails_to_run().
[[nodiscard]] Notice describe_run_failure(const NodeState& node, const VmId& vm);

}  // namespace clusterd

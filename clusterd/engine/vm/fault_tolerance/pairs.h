// The record of a fault-tolerant VM: queries, and the rules that void its secondary (F1 to F3).
//
// A secondary that has a record is valid, because settle_secondaries() runs after every log entry.
// No function can fail.
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the VM is declared as fault tolerant, or still runs as such.
[[nodiscard]] inline bool is_fault_tolerant(const VmState& vm) {
  return is_in(VmSet::fault_tolerant, vm);
}

// Returns why the VM can have no backup, restore or snapshot, or nullopt unless it is fault
// tolerant.
[[nodiscard]] std::optional<Notice> disk_job_ban(const VmState& vm);

// Returns the VM's secondary if it could take over now, or else nullptr.
[[nodiscard]] const Secondary* synchronized_secondary(const VmState& vm);

// Returns whether the VM's operation is a takeover after a failure, and not the end of a handover.
[[nodiscard]] bool is_takeover(const VmState& vm);

// Returns why the node can run neither a primary nor a secondary, or nullopt.
[[nodiscard]] std::optional<Notice> pair_blocker(const ClusterState& state, NodeId node);

// Returns what the secondary of a guest of this size needs. QEMU keeps the last checkpoint in a
// second copy of the guest's memory.
[[nodiscard]] constexpr Resources secondary_size(const Resources& guest) {
  return {2 * guest.memory, guest.vcpus};
}
// Returns what the VM's secondary takes on `node`, beyond what the VM counts there as a holder.
[[nodiscard]] Resources secondary_usage(const VmState& vm, NodeId node);

// Records whether a VM is declared as fault tolerant.
void declare_fault_tolerance(VmState& vm, bool declared);
// Decides whether the run that starts on `node` can have a secondary. Call it after begin_run().
// Precondition: the VM is declared, and has no secondary.
void begin_replicable_run(const ClusterState& state, VmState& vm, NodeId node, bool reports_panics);

// Keeps the secondary valid through an operation that has just raised the VM's generation in order
// to move the guest to it. Does nothing without a secondary.
void follow_handover(const ClusterState& state, VmState& vm);

enum class VoidCause : std::uint8_t {
  failure,    // the next attempt backs off
  decision,   // the next attempt follows at once
  cancelled,  // the next attempt has the longest delay
};
// Voids the VM's secondary, ends its task, and makes its node remove it. Does nothing without a
// secondary. Precondition: it is not taking over.
void void_secondary(ClusterState& state, const VmId& id, VoidCause cause, const Notice& reason);

// Voids every secondary that can no longer continue its guest, and ends the record of a run that is
// over. Takes O(fault-tolerant VMs).
void settle_secondaries(ClusterState& state);

}  // namespace clusterd

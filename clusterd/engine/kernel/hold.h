// A VM that may have left the cluster by an external migration, such as `virsh migrate`, is held:
// it starts on no node until `clusterctl vm release` (R30, model/vm/hold.h). A hold is unrelated to
// a holder, which is a boot on which the VM may be active.
//
// The libvirt hook writes a departure record on the source if a domain stops during an outgoing
// migration, or by a save. The node reports it as ExternalMigration::departed.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"
#include "clusterd/notices/core.h"

namespace clusterd {

// Returns a held VM called `name`, or nullopt. A deleted VM is returned before a declared one that
// has taken its name, so that a release starts no VM by mistake.
[[nodiscard]] std::optional<VmId> held_vm_by_name(const ClusterState& state,
                                                  const std::string& name);

// Returns true if the latest recovery of `vm`, finished or not, is due to the death of `node` and
// no hold has been placed since. A departure record that `node` reports on its return then shows
// that the VM had migrated away before that death, and must place a hold.
[[nodiscard]] bool was_lost_with(const ClusterState& state, VmId id, const VmState& vm,
                                 NodeId node);

// Returns the value of ObservedState::migrating_out after `report`, given its value `before`. The
// flag stays set while the source's domain is paused for the migration or only its QEMU process
// remains, because neither shows that the migration was aborted.
[[nodiscard]] bool is_migrating_out(const ReportVm& report, bool before);

// Returns true if a holder reports that an external migration of `vm` is in progress.
[[nodiscard]] bool is_migrating_out(const VmState& vm);

// Returns true if `vm` is held because it was saved on `node`, which may then resume it.
[[nodiscard]] bool is_saved_on(const VmState& vm, NodeId node);

// Ends the hold of a declared VM for an operator. If it was saved, its next start waits for a
// report of its source, where `virsh restore` was permitted until now.
void release_hold(VmState& vm);

// Returns why `vm` is held and what the operator can do. Precondition: `vm.hold` is set.
[[nodiscard]] Notice hold_reason(const ClusterState& state, const VmState& vm);

// Returns why a command is rejected, or nullopt. A held VM cannot be started, restarted or
// migrated, and only a held VM can be released.
[[nodiscard]] std::optional<Notice> hold_blocker(const ClusterState& state, const VmState& vm,
                                                 VmCommandKind kind);

// Holds `vm`, records the event and calls demand_durable(). The caller removes the holder.
void place_hold(ClusterState& state, VmId id, VmState& vm, NodeId source, HoldCause cause);

// Applies `command` to the tombstone `vm`: a release ends its hold, and erases `vm` unless a node
// still has a copy. Returns notice::unknown_vm for any other command, or if `vm` is not held.
[[nodiscard]] std::optional<Notice> release_deleted(ClusterState& state,
                                                    const VmCommandEntry& command, VmState& vm);

// Evaluates the report of `host` that `vm` is absent there. `external` comes from the libvirt hook,
// and `cause` from libvirt's stop event. If either, or an earlier report of `host`, shows an
// external migration, places a hold and returns true. Returns false if `host` is not a holder.
// `saved` is ReportVm::saved.
[[nodiscard]] bool hold_if_departed(ClusterState& state, VmId id, VmState& vm, const NodeBoot& host,
                                    ExternalMigration external, StopCause cause,
                                    bool saved = false);

}  // namespace clusterd

// Holds: a VM that may have left the cluster by an external migration starts on no node until an
// operator releases it (protocol R30, model/hold.h).
#pragma once

#include <string>

#include "clusterd/model/message.h"

namespace clusterd {

// Returns a held VM called `name`, or nullopt. A deleted VM is returned before a declared one that
// has taken its name, so that a release starts no VM by mistake.
[[nodiscard]] std::optional<VmId> held_vm_by_name(const ClusterState& state,
                                                  const std::string& name);

// Returns true if the latest recovery of `vm`, finished or not, is due to the death of `node` and
// no hold has been placed since. The node's departure record is then new to the cluster.
[[nodiscard]] bool was_lost_with(const ClusterState& state, VmId id, const VmState& vm,
                                 NodeId node);

// Returns the value of Sighting::migrating_out after `report`, given its value `before`. A source
// that stays paused, or whose process outlives the domain, does not prove an abort.
[[nodiscard]] bool is_migrating_out(const Report& report, bool before);

// Returns true if a holder reports that an external migration of `vm` is in progress.
[[nodiscard]] bool is_migrating_out(const VmState& vm);

// Returns why `vm` is held and what the operator can do. Precondition: `vm.hold` is set.
[[nodiscard]] std::string hold_reason(const ClusterState& state, const VmState& vm);

// Returns why the hold of `vm`, or the lack of one, forbids `order`; nullopt if it does not.
[[nodiscard]] std::optional<std::string> hold_forbids(const ClusterState& state, const VmState& vm,
                                                      VmOrderKind order);

namespace apply_detail {

// Holds `vm`, records the event and demands durability. The caller removes the holder.
void place_hold(ClusterState& state, VmId id, VmState& vm, NodeId source, HoldCause cause);

// Applies `order` to the tombstone `vm`: a release ends its hold, and erases `vm` unless a node
// still has a copy. Returns the refusal for any other order, or if `vm` is not held.
[[nodiscard]] std::string release_deleted(ClusterState& state, const OrderVm& order, VmState& vm);

// Evaluates the report of `host` that `vm` is absent there. `external` is the evidence of libvirt's
// hook, `cause` that of libvirt's event. If either, or an earlier report of `host`, shows an
// external migration, places a hold and returns true. Returns false if `host` is no holder.
[[nodiscard]] bool hold_if_departed(ClusterState& state, VmId id, VmState& vm, const Host& host,
                                    ExternalMigration external, StopCause cause);

}  // namespace apply_detail
}  // namespace clusterd

// Pure queries that decide whether and where the disks of a VM may be restored (D6, D8).
#pragma once

#include <optional>
#include <variant>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns why the order must not be carried out for this declared VM, on any node. The order is
// checked again when its job is about to write, because the declarations may change meanwhile.
// Takes O(VMs).
[[nodiscard]] std::optional<Notice> check_order(const ClusterState& state, const VmId& id,
                                                const RestoreOrder& order);
// The part of check_order() that does not depend on other VMs. Takes O(disks).
[[nodiscard]] std::optional<Notice> check_order_fits_vm(const ClusterState& state, const VmId& id,
                                                        const RestoreOrder& order);
// The part of that check which compares the destinations with the disks in `domain`.
[[nodiscard]] std::optional<Notice> check_destinations(const VmState& vm, const DomainFacts& domain,
                                                       const RestoreOrder& order);

// Returns whether a restore of the VM must make way, because its guest has to be destroyed or its
// plan has been lost (P3). The operation of a restore would otherwise delay the stop.
[[nodiscard]] bool must_end_restore(const VmState& vm);

// Returns why the waiting restore of the VM cannot begin on `executor` now. `apply` calls this for
// every intent. It ensures that no other boot may run the guest or write its disks (D6).
[[nodiscard]] std::optional<Notice> check_restore_intent(const ClusterState& state, const VmId& id,
                                                         const NodeBoot& executor);

// Returns the boot that is to carry out the waiting restore of the VM, or why there is none now.
// That is the one on which the guest runs, or else the most suitable one that could start the VM.
[[nodiscard]] std::variant<NodeBoot, Notice> choose_restore_executor(const ClusterState& state,
                                                                     const VmId& id,
                                                                     ClusterTime now);

}  // namespace clusterd

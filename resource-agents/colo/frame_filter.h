// Drops the frames of a primary that QEMU would send without waiting for a checkpoint: all except
// untagged IPv4. ARP passes too, because it acknowledges nothing (F1).
//
// The filter is a classifier of tc on the guest's tap or macvtap device. Unlike a rule of nftables,
// it ends with that device, and survives a reload of the firewall. Both functions block, and may be
// repeated.
#pragma once

#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"

namespace clusterd::colo {

// Fails if tc does, or if an interface has no device in the host's kernel.
[[nodiscard]] Status drop_unheld_frames(const std::vector<libvirt::GuestInterface>& interfaces);

// Removes the filter from the interfaces that have it. Fails if tc does.
[[nodiscard]] Status pass_all_frames(const std::vector<libvirt::GuestInterface>& interfaces);

}  // namespace clusterd::colo

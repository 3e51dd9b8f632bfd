// The transitions of a secondary. Each function blocks, can throw Failure, and requires that the
// monitor is connected. docs/design/fault-tolerance.md#colo explains the sequence of the commands.
#pragma once

#include <string>

#include "clusterd/model/vm/fault_tolerance.h"
#include "resource-agents/colo/pair_qemu.h"

namespace clusterd::colo {

// Cuts a new, paused QEMU off from the network, and makes it accept a primary that has `key`.
// Returns its two ports, which are in libvirt's range for migrations.
[[nodiscard]] SecondaryEndpoint prepare_secondary(PairQemu& qemu, const std::string& key);

// Makes the guest continue from the last checkpoint, and returns when its copy of the disk has all
// that it has written. The guest still sends nothing. It may be repeated. `copy` is the path of
// that disk. Throws `rejected` unless the last checkpoint is certainly complete.
void leave_primary(PairQemu& qemu, const std::string& copy);

// Pauses the guest, which flushes the writes that QEMU has merged into the copy, and resumes it
// through libvirt. Only then does libvirt activate a macvtap device, the entries of a bridge that
// it manages, and the routes of an interface. It may be repeated.
void resume_through_libvirt(PairQemu& qemu, libvirt::Session& session);

// Gives the guest's link its declared state, and announces the guest. It may be repeated.
void open_network(PairQemu& qemu, bool is_link_up);

}  // namespace clusterd::colo

// The transitions of a primary. Each function blocks, can throw Failure, and requires that the
// monitor is connected. docs/design/fault-tolerance.md#colo explains the sequence of the commands.
#pragma once

#include <functional>
#include <string>

#include "clusterd/model/vm/fault_tolerance.h"
#include "resource-agents/colo/pair_qemu.h"

namespace clusterd::colo {

using OnMeasured = std::function<void(const PairMeasurement&)>;

// Copies the disk and the memory to the secondary, and returns when the guest's output is held
// between checkpoints. `key` is that of the endpoint, in plain text. Calls `on_progress` every five
// seconds. Precondition: the primary is disconnected.
void connect_primary(PairQemu& qemu, const ControlPrimary& request, const std::string& key,
                     const OnMeasured& on_progress);

// Throws `rejected` unless connect_primary() has completed, and its checkpoints continue.
void require_connected(PairQemu& qemu);

// Calls `on_measured` once the secondary has every state that a client may have seen, and then at
// kCheckpointReportInterval. Adapts the interval between checkpoints to their duration. It ends
// only by throwing: `rejected` if the pair has failed, and `closed` if this QEMU is ending.
[[noreturn]] void watch_primary(PairQemu& qemu, const OnMeasured& on_measured,
                                const std::function<void()>& on_panic);

// Returns when the secondary has confirmed another checkpoint.
void await_checkpoint(PairQemu& qemu);

// Undoes any part of connect_primary(), so that the guest runs alone, and its output is not held.
void disconnect_primary(PairQemu& qemu);

}  // namespace clusterd::colo

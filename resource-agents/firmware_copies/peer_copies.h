// Exchanges copies of firmware files with clusterd-heartbeat on the other nodes of the ring (R32),
// through a Corosync process group of its own. That needs neither quorum nor a shared storage.
#pragma once

#include <functional>
#include <string>

#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "resource-agents/firmware_copies/copy_queue.h"

namespace clusterd::firmware_copies {

// Sends the copies of `queue`, and saves those of other nodes below `state_dir`. Calls `on_join`
// whenever a node has joined the group. It connects again whenever Corosync restarts, and blocks
// for good, so it needs a thread of its own.
[[noreturn]] void exchange_copies(CopyQueue& queue, const std::string& state_dir,
                                  const std::function<void()>& on_join);

// Returns the file in which exchange_copies() saves the encoded copy of a location.
[[nodiscard]] std::string received_path(const std::string& state_dir, VmId vm,
                                        FirmwareLocation location);

}  // namespace clusterd::firmware_copies

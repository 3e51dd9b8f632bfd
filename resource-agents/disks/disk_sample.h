// The libvirt calls with which DiskWatcher samples a disk. None of them makes QEMU access the
// storage. The bulk statistics of libvirt do, and can block QEMU's main loop on a hung storage.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "resource-agents/disks/io_tracker.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::disks {

// Returns the number of writes that have succeeded on the disk, or nullopt if libvirt fails. An
// empty `target` selects all disks.
[[nodiscard]] std::optional<std::uint64_t> read_writes(libvirt::Session& session,
                                                       virDomainPtr domain,
                                                       const std::string& target);

// Returns whether QEMU has left a command on its monitor without a reply for `limit`, or the
// monitor has failed. Returns nullopt if libvirt fails. The call does not wait for QEMU.
[[nodiscard]] std::optional<bool> is_monitor_hung(libvirt::Session& session, virDomainPtr domain,
                                                  Duration limit);

// Returns the queues of the virtio device `alias`. Returns none if the guest is not running,
// because a paused guest keeps its requests, or if libvirt fails. Fails if QEMU lacks the unstable
// command or has changed its reply. libvirt marks the domain as tainted, although nothing changes.
[[nodiscard]] Result<std::vector<VirtioQueue>> read_queues(libvirt::Session& session,
                                                           virDomainPtr domain,
                                                           const std::string& alias);

}  // namespace clusterd::disks

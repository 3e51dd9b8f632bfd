// The copies of firmware files on a heartbeat storage (R32). The first MiB has the heartbeats.
// Block N of the second MiB is the CopyIndex of node N, whose area of 2 MiB begins at N times 2
// MiB. Only that node writes both. Both functions can block on the storage.
#pragma once

#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "resource-agents/firmware_copies/copy_device.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"

namespace clusterd::firmware_copies {

using libvirt::firmware::Copy;

// Replaces the copy of that location in the area of `self`. Fails on an I/O error. Fails without
// writing if the area has never been used and is not blank.
[[nodiscard]] Status store_copy(CopyDevice& device, NodeId self, const Copy& copy);

// Returns the copies of `location` in the areas of all nodes. Fails on an I/O
// error, or if such a copy is damaged.
[[nodiscard]] Result<std::vector<Copy>> load_copies(CopyDevice& device, FirmwareLocation location);

}  // namespace clusterd::firmware_copies

// The notices about the comparison of unchanged data in incremental backups.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(backup_difference_repaired, (vm, disk, offset, size),
                "Up to {size} of the disks of {vm} had changed without a write by QEMU, first in "
                "{disk} at {offset}. The backup that found this has stored the current data, but "
                "earlier restore points may lack it");
CLUSTERD_NOTICE(alarm_backup_difference, (vm, difference),
                "Another program or the storage has changed a disk of {vm}. {difference}");

}  // namespace clusterd::notice

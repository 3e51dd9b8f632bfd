// Notices about the disks of running VMs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(report_during_operation, (vm),
                "{vm} has an operation in progress or is not active on the sender");

// History events and reasons.
CLUSTERD_NOTICE(disk_io_failing, (vm, disk, node),
                "{vm} receives I/O errors from its disk {disk}; check the storage on {node}");
CLUSTERD_NOTICE(disk_io_hung, (vm, disk, node),
                "{vm} waits for I/O on its disk {disk} that does not complete; check the storage "
                "on {node}");
CLUSTERD_NOTICE(disk_io_restored, (vm, disk), "The disk {disk} of {vm} works again");
CLUSTERD_NOTICE(qemu_hung, (vm, node),
                "The QEMU process of {vm} does not respond; check the process and its storage on "
                "{node}");
CLUSTERD_NOTICE(qemu_responds_again, (vm), "The QEMU process of {vm} responds again");
CLUSTERD_NOTICE(rbd_lock_released, (vm, node, clients),
                "{node} has blocklisted the Ceph client {clients} of the previous QEMU process of "
                "{vm}, and removed its lock");

// Alarms.
CLUSTERD_NOTICE(hung_io_undetectable, (vm, disk, error),
                "Hung I/O on the disk {disk} of {vm} cannot be detected: {error}. Upgrade "
                "clusterd, or set `detect_hung_io: false` in clusterd.yaml");
CLUSTERD_NOTICE(rbd_release_failed, (vm, error),
                "The RBD lock of the previous QEMU process of {vm} was not removed: {error}. Check "
                "that the guest can write");
CLUSTERD_NOTICE(rbd_blocklist_denied, (vm, disk),
                "{vm} could not write to {disk} after a failover, because its Ceph user may not "
                "blocklist clients. Give the user the monitor capability \"profile rbd\"");
CLUSTERD_NOTICE(rbd_client_unidentified, (vm, disk, error),
                "After a failover, {vm} would wait for Ceph to time out its lock on {disk}, "
                "because its Ceph client is not known: {error}");
CLUSTERD_NOTICE(nfs_lock_permanent, (vm, disk),
                "The disk {disk} of {vm} is on NFSv3. Depending on the server, its lock does not "
                "stop a second QEMU from writing, or blocks a failover until the failed host "
                "boots again. Mount the file system with NFSv4");

}  // namespace clusterd::notice

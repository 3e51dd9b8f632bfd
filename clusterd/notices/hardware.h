// Notices about the keys of generated hardware, and about the nodes that cannot provide it.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Declarations ----

CLUSTERD_NOTICE(config_invalid_cpu_feature, (feature),
                "invalid feature {feature}: expected a name of libvirt such as ssbd, or -ssbd to "
                "remove it, but not both");
CLUSTERD_NOTICE(config_cores_per_socket, (vcpus),
                "the limit of {vcpus} vCPUs must be a multiple of it. Set `max_vcpus` to one");
CLUSTERD_NOTICE(config_boot_device, (device, known),
                "the VM cannot boot from {device}: expected one of {known}");
CLUSTERD_NOTICE(config_time_zone_unused, (),
                "only a guest with `os: windows` keeps its real-time clock in local time");
CLUSTERD_NOTICE(config_memory_needs_version, (),
                "with more than 960GiB, QEMU cannot start a VM of hardware version 1. Lower it, or "
                "set `hardware_version: 2`");
CLUSTERD_NOTICE(config_memory_needs_bits, (needed, available),
                "the VM cannot start, because it needs {needed} physical address bits, and at most "
                "{available} are available. Lower it");
CLUSTERD_NOTICE(config_sata_hangs_unseen, (),
                "clusterd cannot detect hung I/O on a SATA disk. Change to virtio or scsi once the "
                "guest has the driver");

// ---- Placement ----

CLUSTERD_NOTICE(
    excluded_address_bits, (bits, needed),
    "its CPU has {bits} physical address bits, and the VM's `max_memory` needs {needed}");
CLUSTERD_NOTICE(excluded_core_flag_added, (),
                "its libvirt refuses a running guest that has several cores in a socket and was "
                "started without the CPU feature ht. Install libvirt 11.10 or later on it, or "
                "restart the VM there");
CLUSTERD_NOTICE(excluded_core_flag_missing, (),
                "its QEMU lacks the CPU feature ht, which the guest got from QEMU 10 for its "
                "several cores in a socket. Upgrade the node, or restart the VM there");

// ---- Alarms ----

CLUSTERD_NOTICE(alarm_vm_memory_limit, (vm),
                "{vm} may be unable to start or fail over, because hardware version 1 has too few "
                "address bits for more than 960GiB. Lower its `max_memory`, or set "
                "`hardware_version: 2`");

}  // namespace clusterd::notice

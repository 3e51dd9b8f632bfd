// Notices about UEFI variables and TPM state, libvirt's snapshots, and persistent definitions of
// cluster VMs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(firmware_report_unexpected, (vm),
                "{vm} does not run on the node that reported its firmware state");

// Why the firmware state of a VM is not fully replicated.
CLUSTERD_NOTICE(firmware_not_reported, (node), "{node} has not replicated it yet");
CLUSTERD_NOTICE(firmware_delayed, (interval),
                "the guest changes it so often that it is replicated only every {interval}");
CLUSTERD_NOTICE(firmware_capture_failed, (node, error), "{node} reports: {error}");
CLUSTERD_NOTICE(firmware_no_room, (allowance),
                "it is larger than {allowance}, and other VMs use all the space for larger states");
CLUSTERD_NOTICE(firmware_key_missing_on, (nodes),
                "it is encrypted with a key that is missing on {nodes}");
CLUSTERD_NOTICE(snapshots_no_room, (limit),
                "the metadata of all VMs exceeds {limit}; delete snapshots or checkpoints");
CLUSTERD_NOTICE(explain_firmware, (reason),
                "its UEFI variables or TPM state may be lost in a failover: {reason}");

// History events and alarms.
CLUSTERD_NOTICE(firmware_not_replicated, (vm, reason),
                "The UEFI variables or TPM state of {vm} cannot follow it to every node: {reason}");
CLUSTERD_NOTICE(firmware_outdated, (vm, node, previous),
                "{vm} may be running on {node} with outdated UEFI variables or TPM state, because "
                "{previous} could not replicate them. The files on {previous} are kept");
CLUSTERD_NOTICE(snapshots_not_replicated, (vm, reason),
                "The snapshots and checkpoints of {vm} cannot follow it through a stop or to "
                "another node: {reason}");
CLUSTERD_NOTICE(snapshots_outdated, (vm, reason),
                "libvirt's list of the snapshots and checkpoints of {vm} may be outdated: "
                "{reason}");
CLUSTERD_NOTICE(vm_defined_on_node, (vm, node, domain),
                "{vm} cannot start on {node}, because libvirt there has a persistent definition "
                "with its UUID or name. Run `virsh undefine --managed-save --keep-nvram --keep-tpm "
                "{domain}` on {node}");

// Why a node cannot accept a VM.
CLUSTERD_NOTICE(excluded_stray_definition, (domain),
                "libvirt has a persistent definition with the VM's UUID or name; run `virsh "
                "undefine --managed-save --keep-nvram --keep-tpm {domain}` on the node");
CLUSTERD_NOTICE(excluded_firmware_key, (),
                "it lacks the key that decrypts the VM's UEFI variables or TPM state");

}  // namespace clusterd::notice

// Notices about forecasts and dry runs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(death_assumed, (), "assumed for a forecast");

// Why a drain would not empty its node.
CLUSTERD_NOTICE(drain_disk_local, (vm, disk, node),
                "{vm}: its disk {disk} is on a local file system of {node}, so libvirt refuses to "
                "migrate it. Move the disk to shared storage");
CLUSTERD_NOTICE(drain_pci_device, (vm, device),
                "{vm}: it uses the host's PCI device {device}, which normally prevents a live "
                "migration. Set `migration: restart` for it");
CLUSTERD_NOTICE(drain_target_unready, (vm, node, problems),
                "{vm}: its target {node} is not ready: {problems}");
CLUSTERD_NOTICE(drain_migrations_failed, (vm, count, cause),
                "{vm}: its last {count} migrations failed: {cause}. If the cause is corrected, "
                "verify that with `clusterctl vm migrate {vm}`");
CLUSTERD_NOTICE(drain_transport_unchecked, (),
                "The connections for live migration were not checked. That requires root on the "
                "node to be drained");

// Findings about the input of `clusterctl plan`.
CLUSTERD_NOTICE(plan_nodes_only_in_status, (nodes, more),
                "the saved status contains nodes that no file declares ({nodes}{more:? and % more}"
                "); they are assumed to have no `provides` and no `host_reserved`");
CLUSTERD_NOTICE(plan_vms_only_in_status, (vms, more),
                "the saved status contains VMs that no file declares ({vms}{more:? and % more}); "
                "they are assumed to have no placement rules");
CLUSTERD_NOTICE(plan_node_not_in_status, (),
                "the node is not in the saved status, and is assumed to be online and empty");
CLUSTERD_NOTICE(plan_capacity_unknown, (),
                "the capacity of the node is unknown; declare `capacity`, or pass the output of "
                "`clusterctl status --json` with --state");
CLUSTERD_NOTICE(plan_vm_on_unknown_node, (node),
                "the saved status places the VM on {node}, but does not list that node");

}  // namespace clusterd::notice

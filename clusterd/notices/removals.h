// What a configuration change takes away, and its confirmation (engine/admin/commands/removals.h).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(removal_object, (kind, name), "the {kind} {name}");
CLUSTERD_NOTICE(removal_device, (vm, device, source), "the device {device} of {vm}{source:? (%)}");
CLUSTERD_NOTICE(removal_disk_replaced, (vm, disk, before, after),
                "{before} as {disk} of {vm}{after:?, which becomes %}");
CLUSTERD_NOTICE(removal_disk_writable, (vm, disk), "the write access of {vm} to {disk}");
CLUSTERD_NOTICE(removal_fencing_level, (node, devices), "the fencing of {node} by {devices}");
CLUSTERD_NOTICE(removal_fencing_setting, (key), "the fencing that `{key}` provides");
CLUSTERD_NOTICE(removal_fence_target, (device),
                "the present agent or options of the fence device {device}");
CLUSTERD_NOTICE(removal_resource, (vm, resource), "the resource {resource} of {vm}");
CLUSTERD_NOTICE(removal_resource_target, (resource),
                "the present agent or parameters of the resource {resource}");
CLUSTERD_NOTICE(removal_heartbeats, (storage), "the heartbeats on {storage}");
CLUSTERD_NOTICE(removal_reserve_failures, (before, after),
                "the reserve for {before:% host failure|% host failures}, of which {after} would "
                "remain");
CLUSTERD_NOTICE(removal_reserve_setting, (key), "the reserve that `{key}` ensures");
CLUSTERD_NOTICE(removal_backup_node, (node), "the role of {node} as a spare node");
CLUSTERD_NOTICE(removal_provided, (node, resource),
                "{node} as a host for VMs that need {resource}");
CLUSTERD_NOTICE(removal_management, (vm), "the recovery of {vm}, which becomes unmanaged");
CLUSTERD_NOTICE(removal_guarantee, (vm),
                "the guaranteed capacity of {vm}, which becomes preemptible");
CLUSTERD_NOTICE(removal_health_check, (vm, check), "the health check {check} of {vm}");
CLUSTERD_NOTICE(removal_health_action, (vm), "the recovery of {vm} after a failed health check");
CLUSTERD_NOTICE(removal_fault_tolerance, (vm), "the fault tolerance of {vm}");
CLUSTERD_NOTICE(removal_backups, (vm, repository), "the backups of {vm} to {repository}");
CLUSTERD_NOTICE(removal_schedule, (object, key), "the schedule `{key}` of {object}");
CLUSTERD_NOTICE(removal_points, (object, key), "points of {object} that `{key}` keeps at present");
CLUSTERD_NOTICE(removal_journal, (site),
                "the journal in which this site receives the VMs of {site}");
CLUSTERD_NOTICE(removal_site_plans, (site),
                "the protection against a failover to {site}, which may still have a recovery plan "
                "for VMs of this cluster and would then run them a second time (safe only if the "
                "plan was deleted there, or if that site will never run again)");
CLUSTERD_NOTICE(removal_disk_backups, (vm, disk, source),
                "the backups of {disk} of {vm} ({source}), which `exclude_disks` would cover");
CLUSTERD_NOTICE(removal_append_only, (repository),
                "the protection of {repository} against deletions by the cluster");
CLUSTERD_NOTICE(removal_replication, (vm, site), "the replication of {vm} to {site}");
CLUSTERD_NOTICE(removal_mirror_copy, (mirror, node), "the copy of {mirror} on {node}");

CLUSTERD_NOTICE(removal_unconfirmed, (what), "the change removes {what}, which was not confirmed");
CLUSTERD_NOTICE(ctl_removal, (name, what, by, at),
                "{name}: removes {what}{by:?; added by %}{at:? at %}");
CLUSTERD_NOTICE(
    ctl_removals_unconfirmed, (names),
    "Nothing was changed, because the removals were not confirmed. Check that your "
    "files are complete and current; `clusterctl config export` writes the stored "
    "ones. To confirm without a terminal, add --allow-removal {names:* --allow-removal }");

}  // namespace clusterd::notice

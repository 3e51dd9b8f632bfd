// Notices about a libvirt that hangs, and about the starts that it blocks.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(
    libvirt_killed, (pid),
    "The libvirt daemon (pid {pid}) did not respond and was killed, so that the service "
    "manager restarts it. The VMs keep running (cluster.conditions.restart_libvirt)");
CLUSTERD_NOTICE(libvirt_not_killed, (error),
                "The libvirt daemon does not respond, and clusterd cannot restart it: {error}. "
                "Restart libvirtd or virtqemud by hand");
CLUSTERD_NOTICE(libvirt_unblocking, (domain),
                "Restarting the libvirt daemon, because the domain {domain} blocks it. The VMs "
                "keep running (cluster.conditions.restart_libvirt)");
CLUSTERD_NOTICE(libvirt_unblocking_with_qemu, (domain),
                "Restarting the libvirt daemon and killing the QEMU process of {domain}, which "
                "blocks it (cluster.conditions.stop_blocking_guest)");

// The fence of a member on which a start is stuck.
CLUSTERD_NOTICE(stuck_start_fence_due, (node, remaining),
                "{node} will be fenced in {remaining} unless the start completes "
                "(cluster.conditions.on_stuck_start)");
CLUSTERD_NOTICE(stuck_start_fence_blocked, (node, reason), "{node} is not fenced: {reason}");
CLUSTERD_NOTICE(fence_started_stuck_start, (node, executor),
                "{executor} is fencing {node} because a start is stuck there "
                "(cluster.conditions.on_stuck_start)");
CLUSTERD_NOTICE(
    exit_for_stuck_start, (pause),
    "Leaving the cluster for {pause}, so that the other nodes can fence this one, because "
    "a start is stuck here (cluster.conditions.on_stuck_start)");

// How an operator frees the VMs of such a member.
CLUSTERD_NOTICE(
    member_fence_by_command, (node),
    "to end the wait and all VMs on {node}, run `clusterctl node fence {node} --force`");
CLUSTERD_NOTICE(member_fence_by_hand, (node),
                "to end the wait and all VMs on {node}, cut its power, verify that it is off, and "
                "run `clusterctl node confirm-dead {node}`");

// Why such a member is not fenced.
CLUSTERD_NOTICE(stuck_start_domains_unknown, (), "it has not reported its domains");
CLUSTERD_NOTICE(stuck_start_other_domain, (domain), "it also has the domain {domain}");
CLUSTERD_NOTICE(stuck_start_backup_job, (), "it runs a backup job");
CLUSTERD_NOTICE(stuck_start_receives_plan, (plan), "it receives the replicas of the plan {plan}");
CLUSTERD_NOTICE(stuck_start_maintenance, (), "it is drained or shutting down");
CLUSTERD_NOTICE(member_fence_no_trusted_device, (),
                "neither a fence device nor a watchdog could confirm its death");
CLUSTERD_NOTICE(member_fence_needed_for_quorum, (), "the other nodes would lack a majority");
CLUSTERD_NOTICE(stuck_start_on_other_node, (other), "a start is also stuck on {other}");
CLUSTERD_NOTICE(stuck_start_recent_deaths, (),
                "two node failures were already confirmed within the last hour");
CLUSTERD_NOTICE(stuck_start_no_other_node, (), "the VM would not start on another node");
CLUSTERD_NOTICE(stuck_start_storage_hangs, (other), "storage also hangs on {other}");
CLUSTERD_NOTICE(member_fence_other_node_first, (other), "{other} is being fenced first");
CLUSTERD_NOTICE(member_fence_only_copy, (mirror), "it has the only current copy of {mirror}");

}  // namespace clusterd::notice

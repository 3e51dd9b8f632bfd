// Notices about storage heartbeats, and about nodes that have lost a storage.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(heartbeat_seen, (observer, storage), "{observer} sees its heartbeat on {storage}");

// History events and alarms.
CLUSTERD_NOTICE(storage_lost, (node, storage, error),
                "{node} has lost access to {storage}: {error}. It receives no VM that uses "
                "{storage} while another node has access");
CLUSTERD_NOTICE(storage_restored, (node, storage), "{node} can use {storage} again");
CLUSTERD_NOTICE(heartbeat_write_failed, (node, storage, error),
                "{node} cannot write heartbeats on {storage}: {error}");
CLUSTERD_NOTICE(alarm_no_heartbeat, (vms),
                "the block or network storage of {vms} has no heartbeat, so a node that loses it "
                "keeps its hung VMs");
CLUSTERD_NOTICE(limit_no_heartbeat, (),
                "a node that loses a storage without a heartbeat keeps its hung VMs; declare a "
                "heartbeat device on that storage");
CLUSTERD_NOTICE(node_isolated_but_alive, (node, heartbeat),
                "{node} is isolated but alive: {heartbeat}");
CLUSTERD_NOTICE(fenced_node_writes_heartbeat, (node, heartbeat),
                "{node} was confirmed dead but is alive: {heartbeat}. Its VMs may be running "
                "twice; power it off manually");

// The VMs of a node that has lost their storage (R38).
CLUSTERD_NOTICE(vm_storage_lost, (node, storage), "{node} has lost access to {storage}");
CLUSTERD_NOTICE(vm_storage_just_restored, (storage),
                "it is not restarted yet, because {storage} has only just returned");
CLUSTERD_NOTICE(storage_loss_unconfirmed, (storage),
                "the VM waits, because no other node is known to have access to {storage}");
CLUSTERD_NOTICE(storage_loss_fence_due, (node, remaining),
                "{node} will be fenced in {remaining} unless the storage returns "
                "(cluster.conditions.on_storage_loss)");
CLUSTERD_NOTICE(storage_loss_fence_blocked, (node, reason), "{node} is not fenced: {reason}");
CLUSTERD_NOTICE(fence_started_storage_loss, (node, executor),
                "{executor} is fencing {node} because its guests hang on a storage that it has "
                "lost (cluster.conditions.on_storage_loss)");
CLUSTERD_NOTICE(
    exit_for_storage_loss, (pause),
    "Leaving the cluster for {pause}, so that the other nodes can fence this one, because its "
    "guests hang on a storage that it has lost (cluster.conditions.on_storage_loss)");

// Why such a node is not fenced.
CLUSTERD_NOTICE(storage_loss_ended, (), "it has not lost a storage that another node has");
CLUSTERD_NOTICE(storage_loss_policy, (), "cluster.conditions.on_storage_loss is not `fence`");
CLUSTERD_NOTICE(storage_loss_no_hung_guest, (), "no guest is known to hang");
CLUSTERD_NOTICE(storage_loss_no_other_node, (), "no hung VM would start on another node");
CLUSTERD_NOTICE(storage_loss_evacuating, (vm), "{vm} is leaving it first");
CLUSTERD_NOTICE(storage_loss_working_guest, (domain),
                "{domain} may still work there, and would not start on another node");

}  // namespace clusterd::notice

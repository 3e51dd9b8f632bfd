// Notices about the reserve, admission and balancing. All of them can be nested in other notices.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- why the reserve does not hold, and how to restore it --------------------------------------

CLUSTERD_NOTICE(reserve_vm_unplaceable, (nodes, vm, exclusions),
                "{vm} could not be restarted after a failure of {nodes}{exclusions:? (%)}");
CLUSTERD_NOTICE(reserve_node_contested, (),
                "the node can run the VM, but not together with the other VMs that would be "
                "restarted");
CLUSTERD_NOTICE(reserve_undecided, (), "the search for a failover plan reached its work limit");
CLUSTERD_NOTICE(reserve_keeps_margin, (per_vm, host),
                "each VM counts with {per_vm} for QEMU{host:?, and a node keeps up to % for itself "
                "unless it has host_reserved}");
CLUSTERD_NOTICE(remedy_add_memory, (memory, node), "add {memory} of memory to {node}");
CLUSTERD_NOTICE(remedy_migrate, (vm, from, to), "migrate {vm} from {from} to {to}");
CLUSTERD_NOTICE(remedy_allow_node, (vm),
                "correct the cause on one of these nodes, so that it can run {vm}");
CLUSTERD_NOTICE(remedy_add_capacity, (), "stop or shrink a VM, or add a node");
CLUSTERD_NOTICE(remedy_either, (first, second), "{first}, or {second}");

// ---- admission ---------------------------------------------------------------------------------

CLUSTERD_NOTICE(admission_denied, (failures, cause, remedy),
                "the change would break the reserve for {failures:% host failure|% host "
                "failures}: {cause}{remedy:?; to keep the reserve, %}. To allow the change, set "
                "cluster.admission to warn, or lower cluster.reserve.host_failures");
CLUSTERD_NOTICE(admission_reserve_broken, (failures, cause, remedy),
                "the change breaks the reserve for {failures:% host failure|% host failures}: "
                "{cause}{remedy:?; to restore the reserve, %}");
CLUSTERD_NOTICE(admission_reserve_not_reached, (failures, cause, remedy),
                "the reserve for {failures:% host failure|% host failures} does not hold yet: "
                "{cause}{remedy:?; to reach it, %}");
CLUSTERD_NOTICE(admission_domain_denied, (domain, cause, remedy),
                "the change would break the reserve for the loss of {domain}: {cause}{remedy:?; to "
                "keep the reserve, %}. To allow the change, set cluster.admission to warn, or "
                "remove the label from cluster.reserve.failure_domains");
CLUSTERD_NOTICE(admission_domain_broken, (domain, cause, remedy),
                "the change breaks the reserve for the loss of {domain}: {cause}{remedy:?; to "
                "restore the reserve, %}");
CLUSTERD_NOTICE(admission_domain_not_reached, (domain, cause, remedy),
                "the reserve for the loss of {domain} does not hold yet: {cause}{remedy:?; to "
                "reach it, %}");
CLUSTERD_NOTICE(admission_inventory_pending, (failures, node),
                "the reserve for {failures:% host failure|% host failures} cannot be evaluated: "
                "{node} has not reported its resources yet");
CLUSTERD_NOTICE(admission_capacity_unknown, (failures, node),
                "the reserve for {failures:% host failure|% host failures} cannot be evaluated: "
                "the capacity of {node} is unknown");

// ---- why balancing migrates no VM --------------------------------------------------------------

CLUSTERD_NOTICE(balance_manual, (), "automatic balancing is off (cluster.balance.mode)");
CLUSTERD_NOTICE(balance_node_not_ready, (node), "{node} is not ready yet");
CLUSTERD_NOTICE(balance_node_lost, (node), "{node} is lost and not yet confirmed dead");
CLUSTERD_NOTICE(balance_daemon_down, (node), "clusterd is not running on {node}");
CLUSTERD_NOTICE(balance_node_drained, (node), "{node} is drained");
CLUSTERD_NOTICE(balance_node_quarantined, (node), "{node} is quarantined");
CLUSTERD_NOTICE(balance_vm_busy, (vm), "{vm} is being started, stopped or migrated");
CLUSTERD_NOTICE(balance_failover_in_progress, (), "a failover is in progress");
CLUSTERD_NOTICE(balance_not_stable, (), "the cluster changed within the stabilization window");
CLUSTERD_NOTICE(balance_cooldown, (), "the VM was migrated recently");

}  // namespace clusterd::notice

// Notices about placement and its constraints. All of them can be nested in other notices.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- why a node accepts no VMs -----------------------------------------------------------------

CLUSTERD_NOTICE(excluded_lost, (), "the node is lost and not yet confirmed dead");
CLUSTERD_NOTICE(excluded_offline, (), "the node is offline");
CLUSTERD_NOTICE(excluded_daemon_down, (), "clusterd is not running on the node");
CLUSTERD_NOTICE(excluded_not_member, (), "the node is not a cluster member");
CLUSTERD_NOTICE(excluded_never_joined, (), "the node has never joined the cluster");
CLUSTERD_NOTICE(excluded_shutting_down, (), "clusterd is shutting down on the node");
CLUSTERD_NOTICE(excluded_fenced_but_alive, (),
                "the node is running although it was confirmed dead");
CLUSTERD_NOTICE(excluded_joining, (), "the node is not synced yet");
CLUSTERD_NOTICE(excluded_unwritable, (), "it cannot write the cluster state");
CLUSTERD_NOTICE(excluded_demoted, (), "clusterd on the node has stopped responding to the cluster");
CLUSTERD_NOTICE(excluded_inventory_pending, (), "the node has not reported its VMs yet");
CLUSTERD_NOTICE(excluded_undeclared, (), "the node is not in the configuration");
CLUSTERD_NOTICE(excluded_fencing, (), "the node is being fenced");
CLUSTERD_NOTICE(excluded_post_fence_delay, (),
                "cluster.timers.post_fence_delay has not expired on the node");
CLUSTERD_NOTICE(excluded_maintenance, (), "the node is drained");
CLUSTERD_NOTICE(excluded_hypervisor, (problem), "the node cannot run VMs: {problem}");

// ---- why a node does not accept one VM ---------------------------------------------------------

CLUSTERD_NOTICE(excluded_requires, (resources), "the node does not provide {resources}");
CLUSTERD_NOTICE(excluded_storage_lost, (storage, problem),
                "the node has lost access to {storage}: {problem}");
CLUSTERD_NOTICE(excluded_io_errors, (), "another VM on the node is paused on an I/O error");
CLUSTERD_NOTICE(excluded_allow, (nodes), "placement.allow permits only {nodes}");
CLUSTERD_NOTICE(excluded_avoid, (), "the node is listed in placement.avoid");
CLUSTERD_NOTICE(excluded_exclusive, (), "the node is exclusive and not listed in placement.allow");
CLUSTERD_NOTICE(excluded_quorum_node, (), "the node is a quorum node, which runs no VMs");
CLUSTERD_NOTICE(excluded_machine_type, (machine, newest),
                "the node does not support machine type {machine}{newest:? (newest available: %)}");
CLUSTERD_NOTICE(excluded_cpu_vendor, (required, actual),
                "the VM requires CPU vendor {required}, but the node has {actual}");
CLUSTERD_NOTICE(excluded_cpu_model, (model), "the node does not support CPU model {model}");
CLUSTERD_NOTICE(excluded_cpu_pool, (source),
                "the node's CPU is incompatible with live migration from {source}");
CLUSTERD_NOTICE(excluded_declared_cpu_features, (features),
                "the node lacks {features} of the VM's cpu_features");
CLUSTERD_NOTICE(excluded_other_cpu_vendor, (from, to),
                "a running guest cannot change its CPU vendor from {from} to {to}; set migration: "
                "restart to move the VM by a restart");
CLUSTERD_NOTICE(excluded_other_processor, (source),
                "the guest has the processor of {source} passed through, and the node has another "
                "one; set migration: restart to move the VM by a restart");
CLUSTERD_NOTICE(excluded_running_cpu_features, (features),
                "the node lacks CPU features of the running guest ({features}); update the node, "
                "or set migration: restart to move the VM by a restart");
CLUSTERD_NOTICE(no_node_with_label, (label), "no declared node has the label {label}");
CLUSTERD_NOTICE(excluded_node_selector, (label, values),
                "placement.node_selector requires the label {label} to be one of {values}");
CLUSTERD_NOTICE(excluded_anti_affinity_domain, (vm, node, label),
                "anti-affinity with {vm}, which may be on {node} in the same {label}");
CLUSTERD_NOTICE(excluded_anti_affinity, (vm), "anti-affinity with {vm}, which may be on the node");
CLUSTERD_NOTICE(excluded_affinity, (vm, node), "affinity with {vm}, which is on {node}");
CLUSTERD_NOTICE(excluded_group_member, (vm, reason),
                "affinity with {vm}, which cannot run there ({reason})");
CLUSTERD_NOTICE(excluded_memory, (needed, free, missing, group_size),
                "not enough memory ({needed} needed{group_size:? for an affinity group of % "
                "VMs}, {free} free, {missing} short)");
CLUSTERD_NOTICE(excluded_vcpus, (needed, free, group_size),
                "not enough vCPUs ({needed} needed{group_size:? for an affinity group of % VMs}, "
                "{free} free)");
CLUSTERD_NOTICE(excluded_start_failed, (error), "the last start on the node failed [{error}]");
CLUSTERD_NOTICE(excluded_quarantined, (), "the node is quarantined");
CLUSTERD_NOTICE(excluded_after_failures, (), "the VM has recently failed too often on the node");
CLUSTERD_NOTICE(excluded_from_disk_work, (), "the node is drained, is leaving or has a problem");
CLUSTERD_NOTICE(excluded_stale_target, (),
                "the node has not yet cleaned up after the VM's last migration");

// ---- why a VM has no node ----------------------------------------------------------------------

CLUSTERD_NOTICE(node_exclusion_reason, (nodes, reason), "{nodes}: {reason}");
CLUSTERD_NOTICE(node_exclusion_list, (reasons), "{reasons:*; }");
CLUSTERD_NOTICE(placement_no_node, (exclusions), "no node can run the VM{exclusions:? (%)}");
CLUSTERD_NOTICE(placement_vm_undeclared, (), "the VM is not declared");
CLUSTERD_NOTICE(placement_rules_conflict, (vm, other),
                "{vm} has both affinity and anti-affinity with {other}");
CLUSTERD_NOTICE(no_eligible_node, (exclusions),
                "no node is eligible to run the VM ({exclusions:*; })");
CLUSTERD_NOTICE(single_eligible_node, (node, exclusions),
                "the VM cannot fail over because only {node} is eligible ({exclusions:*; })");

// ---- why a VM has a node and does not start yet ------------------------------------------------

CLUSTERD_NOTICE(start_waits_for_fencing, (node), "{node} is lost and not yet confirmed dead");
CLUSTERD_NOTICE(start_waits_for_preemption, (), "waiting for preemptible VMs to stop");
CLUSTERD_NOTICE(start_waits_for_slot, (node, starting),
                "{node} is already starting {starting:% VM|% VMs} "
                "(cluster.limits.parallel_starts_per_node)");
CLUSTERD_NOTICE(start_waits_for_inventory, (node), "waiting for {node} to report its VMs");
CLUSTERD_NOTICE(start_after_not_running, (vm), "{vm} is not running yet (start_after)");
CLUSTERD_NOTICE(start_after_not_healthy, (vm), "{vm} is not healthy yet (start_after)");
CLUSTERD_NOTICE(start_backoff, (failure, delay),
                "backing off after a failure{failure:?: %}; next attempt in {delay}");
CLUSTERD_NOTICE(start_backoff_exhausted, (failure, delay),
                "the VM has failed too often{failure:?: %}; next attempt in {delay}");

// ---- why a VM does not leave its node ----------------------------------------------------------

CLUSTERD_NOTICE(relocation_forbidden, (), "the VM is declared with `migration: never`");
CLUSTERD_NOTICE(relocation_group_stays, (vm, reason),
                "{vm} of its affinity group cannot leave ({reason}). Run `clusterctl vm stop {vm}` "
                "to let the others move, and then `clusterctl vm start {vm}`");
CLUSTERD_NOTICE(relocation_waits_for_group_start, (vm), "{vm} of its affinity group starts first");
CLUSTERD_NOTICE(relocation_guest_shutting_down, (), "the guest is shutting down");
CLUSTERD_NOTICE(relocation_waits_for_slot, (node, migrations),
                "{node} already takes part in {migrations:% migration|% migrations} "
                "(cluster.limits.parallel_migrations_per_node)");
CLUSTERD_NOTICE(relocation_waits_for_stability, (), "waiting for the node to remain stable");
CLUSTERD_NOTICE(relocation_backoff, (problem),
                "the last migration failed ({problem}) and will be retried");
CLUSTERD_NOTICE(relocation_given_up, (targets, problem),
                "the migration to {targets} failed ({problem}), so the VM stops with its host");

// ---- failed starts -----------------------------------------------------------------------------

CLUSTERD_NOTICE(start_error, (cause, error, message), "{cause} [{error}]{message:?: %}");
CLUSTERD_NOTICE(start_error_image_locked, (), "a disk image is locked by another process or host");
CLUSTERD_NOTICE(start_error_resource_busy, (), "a resource is busy");
CLUSTERD_NOTICE(start_error_libvirt_unavailable, (), "libvirt was unavailable");
CLUSTERD_NOTICE(start_error_interrupted, (), "the start was interrupted");
CLUSTERD_NOTICE(start_error_network_unavailable, (), "a bridge or network is missing or inactive");
CLUSTERD_NOTICE(start_error_storage_unavailable, (),
                "a disk or storage pool is missing or inaccessible");
CLUSTERD_NOTICE(start_error_firmware_state, (),
                "the UEFI variables or the TPM state cannot be restored");
CLUSTERD_NOTICE(start_error_secret_missing, (), "a libvirt secret is missing");
CLUSTERD_NOTICE(start_error_device_missing, (), "a host device is missing");
CLUSTERD_NOTICE(start_error_out_of_memory, (), "the host is out of memory");
CLUSTERD_NOTICE(start_error_unsupported, (),
                "the host does not support the domain's configuration");
CLUSTERD_NOTICE(start_error_timeout, (), "libvirt did not respond within the start_timeout");
CLUSTERD_NOTICE(start_error_unrecognized, (), "libvirt could not start the domain");
CLUSTERD_NOTICE(start_error_invalid_definition, (), "the domain XML is invalid");

CLUSTERD_NOTICE(start_failed_transiently, (node, error, interval),
                "the start on {node} failed: {error}; clusterd will retry every {interval}");
CLUSTERD_NOTICE(start_failed_trying_next, (node, error),
                "the start on {node} failed: {error}; clusterd will try the next node");
CLUSTERD_NOTICE(start_failed_invalid_definition, (node, error),
                "the start on {node} failed: {error}; correct the domain XML and run `clusterctl "
                "apply -f FILE`");
CLUSTERD_NOTICE(start_failed_everywhere, (node, error, vm),
                "the start on {node} failed: {error}; no other node can start the VM (see "
                "`clusterctl explain vm {vm}`); it will be retried at long intervals; run "
                "`clusterctl vm start {vm}` to retry now");

}  // namespace clusterd::notice

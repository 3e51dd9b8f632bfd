// Notices about the validation of a configuration. Most of them follow the path of a key.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Ranges
CLUSTERD_NOTICE(config_invalid_value, (key, reason), "Invalid value for {key}: {reason}");
CLUSTERD_NOTICE(config_out_of_range, (min, max), "must be between {min} and {max}");
CLUSTERD_NOTICE(config_factor_out_of_range, (max), "must be greater than 0 and at most {max}");
CLUSTERD_NOTICE(config_empty, (), "must not be empty");
CLUSTERD_NOTICE(config_text_too_long, (max), "must be at most {max} bytes long");
CLUSTERD_NOTICE(config_too_many_items, (max), "must have at most {max} items");
CLUSTERD_NOTICE(config_invalid_network, (), "must be a network in CIDR notation");

// References
CLUSTERD_NOTICE(config_unknown_node, (node), "node {node} is not declared");
CLUSTERD_NOTICE(config_unknown_vm, (vm), "VM {vm} is not declared");
CLUSTERD_NOTICE(config_unknown_profile, (profile), "profile {profile} is not declared");
CLUSTERD_NOTICE(config_unknown_fence_device, (device), "fence device {device} is not declared");
CLUSTERD_NOTICE(config_self_reference, (vm), "{vm} cannot refer to itself");
CLUSTERD_NOTICE(config_start_cycle, (vms), "dependency cycle: {vms:* -> }");

// Cluster settings
CLUSTERD_NOTICE(config_reserve_impossible, (failures, nodes),
                "a cluster of {nodes:% node|% nodes} cannot tolerate {failures:% host failure|% "
                "host failures}, so admission control ignores this reserve");
CLUSTERD_NOTICE(config_backoff_exceeds_max, (backoff, max),
                "the initial backoff ({backoff}) exceeds the maximum backoff ({max})");
CLUSTERD_NOTICE(config_watchdog_unused, (),
                "the watchdog settings have no effect with on_quorum_loss: freeze");
CLUSTERD_NOTICE(config_self_fence_two_nodes, (),
                "self_fence requires at least three nodes, because one of two nodes is not a "
                "majority");
CLUSTERD_NOTICE(config_watchdog_timeout_fractional, (timeout),
                "a watchdog timeout must be a whole number of seconds, not {timeout}");
CLUSTERD_NOTICE(config_lease_too_short, (lease, minimum),
                "a lease of {lease} would expire during any Corosync membership change. The "
                "minimum is {minimum}");
CLUSTERD_NOTICE(config_wait_too_short, (wait, minimum),
                "a lost node could still be running after {wait}. The minimum is {minimum}");
CLUSTERD_NOTICE(config_heartbeat_path_in_use, (storage),
                "the path is already used for the heartbeats of {storage}");
CLUSTERD_NOTICE(config_heartbeat_missing, (vms),
                "the block or network storage of {vms} has no heartbeat, so a node that loses it "
                "needs an operator, as does a hung QEMU with a network disk. "
                "Declare a device of 1 MiB on that storage: as the `heartbeat` of a storage that "
                "lists the disks in `luns`, or in cluster.storage_heartbeats with its name in "
                "`provides` and `requires`");
CLUSTERD_NOTICE(config_luns_need_heartbeat, (storage),
                "without a heartbeat, a node that loses {storage} keeps its hung VMs. Create "
                "another LUN there that begins with 1 MiB of zeros, and set "
                "storage.{storage}.heartbeat to its path");
CLUSTERD_NOTICE(config_device_needs_heartbeat, (disk),
                "without a heartbeat, a node that loses {disk} keeps this VM. List the device in "
                "the `luns` of a storage whose `heartbeat` is another LUN there, which begins with "
                "1 MiB of zeros. For a local device, name its node in placement.allow instead");
CLUSTERD_NOTICE(config_network_disk_needs_heartbeat, (disk),
                "without a heartbeat, a node that loses {disk} keeps this VM. Attach a device of "
                "1 MiB on that storage to every node, declare it in cluster.storage_heartbeats, "
                "and list its name in `provides` and `requires`");
CLUSTERD_NOTICE(config_disk_needs_requires, (disk, storage),
                "{disk} has heartbeats only if the VM lists {storage} in `requires`, or if their "
                "device is declared as storage.{storage}.heartbeat");
CLUSTERD_NOTICE(config_heartbeat_without_luns, (), "only a storage with `luns` has this key");
CLUSTERD_NOTICE(config_heartbeat_declared_twice, (storage),
                "cluster.storage_heartbeats also has a device for {storage}; remove it there");
CLUSTERD_NOTICE(config_heartbeat_is_lun, (storage),
                "the device is also in the `luns` of {storage}, and could become the disk of a VM");
CLUSTERD_NOTICE(config_heartbeat_unobserved, (storage, nodes),
                "heartbeats need at least two nodes, but {storage} is provided by {nodes:% node|% "
                "nodes}");

// Nodes and fence devices
CLUSTERD_NOTICE(config_fence_device_repeated, (device),
                "fence device {device} is listed more than once");
CLUSTERD_NOTICE(config_no_fence_device, (node),
                "{node} has no fence device. If it fails, its VMs are not recovered until an "
                "operator confirms that it is dead");
CLUSTERD_NOTICE(config_quorum_node_mirrors, (node),
                "{node} is a quorum node, which cannot have a copy of a mirror");
CLUSTERD_NOTICE(config_no_capacity_left, (), "the reservation leaves no capacity for VMs");
CLUSTERD_NOTICE(config_exclusive_node_unused, (node),
                "no VM can run on {node}, because no VM lists it in placement.allow");
CLUSTERD_NOTICE(config_fence_device_shared, (device, node, other_node),
                "fence device {device} is also used by node {other_node}, so fencing {node} could "
                "power off {other_node}. Give each node its own device, with its own address, "
                "port or plug");
CLUSTERD_NOTICE(config_power_target_shared, (device, node, other_device, other_node),
                "fence device {device} switches the same power target as {other_device} of node "
                "{other_node}, so fencing {node} could power off {other_node}. Give each node its "
                "own device, with its own address, port or plug");
CLUSTERD_NOTICE(config_secret_in_options, (option),
                "{option} is a secret, and every local user can read `options`. Put the value "
                "into a file (root, 0600) on every node and name the file under `secrets`");
CLUSTERD_NOTICE(config_secret_also_option, (option), "{option} is also set under `options`");

// These follow the name of a fence agent's option.
CLUSTERD_NOTICE(fence_option_reserved, (), "is set by clusterd and must be omitted");
CLUSTERD_NOTICE(fence_option_missing_as_off, (),
                "is not allowed, because an unknown plug would confirm a running node as dead");
CLUSTERD_NOTICE(fence_option_read_only, (),
                "must be operator or administrator, because a lower IPMI privilege level cannot "
                "switch the power. Give the BMC account that level too");
CLUSTERD_NOTICE(fence_option_multiline, (), "has more than one line");
CLUSTERD_NOTICE(fence_option_trailing_space, (),
                "ends with white space, which the agent would remove");
CLUSTERD_NOTICE(fence_option_quoted, (), "is in quotes, which the agent would remove");

// Domains
CLUSTERD_NOTICE(config_domain_missing, (), "the domain XML is missing");
CLUSTERD_NOTICE(config_size_unknown, (), "the size of the VM is unknown. Set `domain` or `memory`");
CLUSTERD_NOTICE(config_duplicate_uuid, (uuid, vm), "UUID {uuid} is also used by {vm}");
CLUSTERD_NOTICE(config_duplicate_mac, (mac, vm), "MAC address {mac} is also used by {vm}");
CLUSTERD_NOTICE(config_duplicate_disk, (disk, vm), "disk {disk} is also used by {vm}");
CLUSTERD_NOTICE(config_read_disk_is_written, (disk, vm),
                "{disk} is a backing file or read-only disk of this VM, but {vm} writes to it");
CLUSTERD_NOTICE(config_disk_possibly_shared, (disk, vm),
                "{vm} writes to an image with the same name as {disk}, through other monitors. "
                "Make sure that they belong to another Ceph cluster");
CLUSTERD_NOTICE(config_memory_below_domain, (planned, actual),
                "the VM is scheduled with {planned} of memory, but its domain XML lets it use "
                "{actual}. A node may run out of memory");
CLUSTERD_NOTICE(config_host_device_unrestricted, (device),
                "the VM uses the host device {device}, and another node would pass through "
                "whatever it has at that address. Name the suitable nodes with placement.allow or "
                "requires");
CLUSTERD_NOTICE(config_huge_pages_unrestricted, (amount),
                "the VM needs {amount} of huge pages, which only the nodes that have reserved them "
                "can provide. After the apply, `clusterctl doctor` names the nodes that lack them");
CLUSTERD_NOTICE(config_pinning_unrestricted, (),
                "the VM is pinned to host CPUs or NUMA nodes (cpuset, nodeset), which another node "
                "may lack. After the apply, `clusterctl doctor` names such nodes");
CLUSTERD_NOTICE(config_port_twice, (port, vm),
                "{vm} also listens on the fixed port {port}, so the two VMs cannot run on one "
                "node. Use another port, autoport or placement.anti_affinity");
CLUSTERD_NOTICE(config_host_device_twice, (device, vm),
                "{vm} also uses the host device {device}, so the two VMs cannot run on one node. "
                "Keep them apart with placement.anti_affinity");
CLUSTERD_NOTICE(config_schema_unavailable, (file),
                "the domain XML was not checked against libvirt's schema, because {file} cannot be "
                "read. Install the package libvirt0");

// Placement. A list of names is a config_list.
CLUSTERD_NOTICE(config_list, (items, omitted), "{items}{omitted:? and % more}");
CLUSTERD_NOTICE(config_no_nodes, (), "the VM cannot run, because no node is declared");
CLUSTERD_NOTICE(
    config_no_allowed_node, (vm, exclusive),
    "allow, avoid and node_selector exclude every node for {vm}{exclusive:? (exclusive nodes: %)}");
CLUSTERD_NOTICE(config_requirements_unmet, (required, nodes),
                "no allowed node ({nodes}) provides {required}");
CLUSTERD_NOTICE(config_vm_too_large, (nodes),
                "the VM exceeds the total capacity of every eligible node ({nodes})");
CLUSTERD_NOTICE(config_affinity_link, (vm, other), "{vm} lists {other}");
CLUSTERD_NOTICE(config_affinity_conflict, (vm, other, links),
                "conflicts with the affinity rules that keep {vm} and {other} on one node: "
                "{links}");
CLUSTERD_NOTICE(config_eligible_nodes, (vm, nodes), "{vm} can run on {nodes}");
CLUSTERD_NOTICE(config_group_no_allowed_node, (vms, restrictions, exclusive),
                "allow, avoid and node_selector leave no common node for the affinity group {vms}: "
                "{restrictions:*; }{exclusive:? (exclusive nodes: %)}");
CLUSTERD_NOTICE(config_group_requirements_unmet, (vms, required, nodes),
                "the affinity group {vms} requires {required}, but no allowed node ({nodes}) "
                "provides all of them");
CLUSTERD_NOTICE(config_group_too_large, (vms, nodes),
                "the affinity group {vms} exceeds the total capacity of every eligible node "
                "({nodes})");
CLUSTERD_NOTICE(config_preemptible_ineffective, (other, links),
                "has no effect, because the VM has affinity with {other}, which is not "
                "preemptible ({links})");
CLUSTERD_NOTICE(config_affinity_group, (vm, others), "{vm}{others:? with %}");
CLUSTERD_NOTICE(config_anti_affinity_too_few_nodes, (vms, nodes),
                "anti-affinity cannot be satisfied for {vms}: they can run only on {nodes}");
CLUSTERD_NOTICE(config_anti_affinity_too_few_domains, (vms, label),
                "anti-affinity cannot be satisfied for {vms}: their nodes have too few different "
                "values of the label {label}");
CLUSTERD_NOTICE(config_anti_affinity_by_unused, (),
                "anti_affinity_by has no effect, because anti_affinity is empty");
CLUSTERD_NOTICE(config_label_reserved, (label),
                "{label} has a fixed meaning in selectors. Choose another name for this label");
CLUSTERD_NOTICE(config_label_missing, (label, nodes),
                "the label {label} defines failure domains, so every node needs it. Add it to "
                "{nodes}");
CLUSTERD_NOTICE(config_single_failure_domain, (label),
                "all nodes have the same value of the label {label}, so the cluster cannot "
                "tolerate its loss, and admission control ignores this reserve");
CLUSTERD_NOTICE(config_anti_affinity_unsatisfiable, (vms, restrictions),
                "anti-affinity cannot be satisfied for {vms}: {restrictions:*; }");

// The summary of a change is config_unchanged, or a config_list of the other notices.
CLUSTERD_NOTICE(config_unchanged, (), "no changes");
CLUSTERD_NOTICE(config_settings_changed, (), "cluster settings changed");
CLUSTERD_NOTICE(config_object_added, (section, name), "{section}.{name} added");
CLUSTERD_NOTICE(config_object_changed, (section, name), "{section}.{name} changed");
CLUSTERD_NOTICE(config_object_removed, (section, name), "{section}.{name} removed");

}  // namespace clusterd::notice

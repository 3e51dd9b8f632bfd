// Notices of `clusterctl cluster setup`, `cluster set-secret`, `node add` and `node remove`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Checks that run before the first change ----

CLUSTERD_NOTICE(setup_invalid_name, (name),
                "Invalid name \"{name}\": expected at most 63 letters, digits, '.', '_' and '-'");
CLUSTERD_NOTICE(setup_invalid_host, (argument),
                "Invalid host \"{argument}\": expected HOST, or HOST=ADDRESS,ADDRESS with one IP "
                "address for each of at most 8 Corosync links");
CLUSTERD_NOTICE(setup_host_unusable, (host, error), "Cannot check {host}: {error}");
CLUSTERD_NOTICE(setup_lock_failed, (host, error), "Cannot lock {host} for this command: {error}");
CLUSTERD_NOTICE(setup_wrong_host, (node, name),
                "SSH to {node} reaches the host {name}, which does not have that node's address");
CLUSTERD_NOTICE(setup_same_host, (first, second),
                "{first} and {second} have the same host name, machine ID or address. Name each "
                "host once, and give cloned hosts their own name and /etc/machine-id");
CLUSTERD_NOTICE(setup_other_manager, (host, manager),
                "{host} belongs to a {manager} installation, which this command never overwrites");
CLUSTERD_NOTICE(setup_other_cluster, (host, cluster),
                "{host} already has another /etc/corosync/corosync.conf{cluster:? (cluster %)}, "
                "which this command never overwrites. To extend a cluster, run `clusterctl node "
                "add` on one of its nodes");
CLUSTERD_NOTICE(setup_other_state, (host),
                "{host} has the state of a cluster in /var/lib/clusterd. If that cluster no longer "
                "exists, stop clusterd there and delete the directory");
CLUSTERD_NOTICE(setup_address_unknown, (host),
                "Cannot determine the address of {host}. Name the host as {host}=ADDRESS");
CLUSTERD_NOTICE(setup_address_missing, (host, address, addresses),
                "{host} does not have the address {address}. Its addresses are: {addresses}");
CLUSTERD_NOTICE(setup_links_differ, (host, other),
                "{host} needs the same number of addresses as {other}, with the same IP version on "
                "each link. Name the host as {host}=ADDRESS,ADDRESS");
CLUSTERD_NOTICE(setup_nodes_differ, (first, second),
                "{first} and {second} differ in corosync.conf or authkey in /etc/corosync. Make "
                "the files equal first");
CLUSTERD_NOTICE(setup_no_cluster, (),
                "/etc/corosync/corosync.conf on this host does not list the nodes of a cluster by "
                "name, id and address. Run the command on a node of the cluster");
CLUSTERD_NOTICE(setup_custom_quorum, (setting),
                "corosync.conf contains `{setting}`, which this command cannot maintain. Follow "
                "the manual procedure in \"Add a node\" or \"Remove a node\"");
CLUSTERD_NOTICE(setup_invalid_qdevice, (argument),
                "Invalid quorum device \"{argument}\": expected HOST, or HOST=ADDRESS with the IP "
                "address at which the nodes reach it");
CLUSTERD_NOTICE(setup_libvirt_missing, (host),
                "{host} has no libvirt, or its clusterd.yaml has `libvirt_uri: none`. Install the "
                "package libvirt-daemon-system there, or name it with --quorum-node");
CLUSTERD_NOTICE(setup_quorum_node_has_libvirt, (host),
                "{host} cannot be a quorum node, because it could run VMs. Remove the package "
                "libvirt-daemon there");
CLUSTERD_NOTICE(setup_qdevice_odd_nodes, (nodes),
                "A quorum device needs an even number of nodes, not {nodes}. Omit --qdevice");
CLUSTERD_NOTICE(setup_qdevice_missing, (host),
                "{host} cannot use the quorum device. Install the package corosync-qdevice there");
CLUSTERD_NOTICE(setup_qdevice_name_taken, (host, cluster),
                "The quorum device {host} already serves a cluster named {cluster}. Choose another "
                "name");
CLUSTERD_NOTICE(setup_custom_qdevice, (),
                "This command can maintain only a quorum device with `algorithm: ffsplit` and "
                "`votes: 1`. Follow the manual procedure in \"Add a node\" or \"Remove a node\"");
CLUSTERD_NOTICE(setup_qdevice_no_vote, (node),
                "The quorum device does not vote for {node}, so the change could cost the cluster "
                "its quorum. Run `clusterctl doctor` there");
CLUSTERD_NOTICE(setup_qdevice_last_node, (node),
                "Without {node}, the last node would lose quorum whenever the quorum device is "
                "unreachable. Add another node first");
CLUSTERD_NOTICE(setup_qdevice_as_node, (node),
                "{node} is the quorum device. As a node too, its failure would cost two votes");
CLUSTERD_NOTICE(setup_qdevice_unreachable_node, (node),
                "{node} is unreachable. If it booted after its removal, the quorum device would "
                "stop voting. Start it and repeat the command, or erase it and follow the manual "
                "procedure in \"Remove a node\"");
CLUSTERD_NOTICE(setup_not_synced, (),
                "This node has no quorum or no current cluster state. Check `clusterctl status`");
CLUSTERD_NOTICE(setup_node_not_online, (node, state),
                "{node} is {state}. All other nodes must be online for this command");
CLUSTERD_NOTICE(setup_node_listed, (node, addresses),
                "{node} is already a node, with the addresses {addresses}. To change them, remove "
                "the node first");
CLUSTERD_NOTICE(setup_remove_blocked, (node, cause),
                "The declaration of {node} could not be deleted afterwards: {cause}");
CLUSTERD_NOTICE(setup_remove_self, (node),
                "{node} is the node that runs this command. Run it on another node");
CLUSTERD_NOTICE(setup_remove_not_dead, (node, state),
                "{node} is {state}, and may still run VMs. Bring it back online, or power it off "
                "and run `clusterctl node confirm-dead {node}`");
CLUSTERD_NOTICE(setup_remove_undeclared_vm, (node, vm),
                "{node} runs the undeclared VM {vm}. Adopt, migrate or stop it first");
CLUSTERD_NOTICE(setup_secret_invalid, (),
                "Expected a secret of 1 byte to 64 KiB on standard input or at the prompt");
CLUSTERD_NOTICE(setup_secret_exists, (name, node),
                "The secret {name} has another value on {node}. Use --replace to overwrite it");
CLUSTERD_NOTICE(setup_nothing_changed, (), "No host was changed");

// ---- Satellites ----

CLUSTERD_NOTICE(setup_satellite_level, (level, needed),
                "the cluster uses feature level {level}, and satellites need level {needed}");
CLUSTERD_NOTICE(setup_satellite_needs_authkey, (),
                "corosync.conf does not authenticate messages with /etc/corosync/authkey");
CLUSTERD_NOTICE(setup_beacon_missing, (),
                "the host has no clusterd-beacon. Update the package clusterd there");
CLUSTERD_NOTICE(setup_node_has_other_kind, (node, kind),
                "{node} is already a {kind}. To change that, remove the node first");
CLUSTERD_NOTICE(setup_host_is_satellite, (host),
                "{host} is set up as a satellite. Add it with --satellite, or delete "
                "/etc/clusterd/satellite-id there if it belongs to no cluster");
CLUSTERD_NOTICE(setup_cluster_has_satellites, (host),
                "{host} belongs to a cluster with satellites, which `cluster setup` cannot "
                "maintain. Use `clusterctl node add` and `clusterctl node remove`");
CLUSTERD_NOTICE(setup_remove_needed_voter, (node),
                "Without {node}, the satellites would have fewer than three voters. Add another "
                "voter first");
CLUSTERD_NOTICE(setup_satellite_outdated, (node),
                "The satellite {node} has another Corosync key than the voters. Run `clusterctl "
                "node add {node} --satellite` first");
CLUSTERD_NOTICE(setup_satellite_skipped, (node),
                "The satellite {node} is confirmed dead, and is skipped. When its host runs again, "
                "bring it up to date with `clusterctl node add {node} --satellite`");

// ---- Watchdogs (docs/design/watchdogs.md#arming-by-default) ----

CLUSTERD_NOTICE(setup_watchdog_missing, (node),
                "{node} has no hardware watchdog; softdog and ipmi_watchdog do not count. Enable "
                "one in the firmware, load its driver through /etc/modules-load.d, and repeat the "
                "command");
CLUSTERD_NOTICE(setup_watchdog_virtual, (node),
                "{node} is a virtual machine or a container, so no watchdog can reliably reset it");
CLUSTERD_NOTICE(setup_watchdog_busy, (node, holder),
                "The watchdog of {node} is in use{holder:? by %}, and only one program can have "
                "it. Turn off systemd's RuntimeWatchdogSec, or stop sbd, wdmd or the watchdog "
                "daemon, and repeat the command");
CLUSTERD_NOTICE(setup_watchdog_few_nodes, (),
                "The watchdogs stay off until the cluster has three nodes. A small machine "
                "suffices: run `clusterctl node add HOST --quorum-node`");
CLUSTERD_NOTICE(setup_watchdog_risk, (),
                "Corosync has only one link. With armed watchdogs, a switch that fails for longer "
                "than the lease (20 s by default) resets every host, unless the hosts reach the "
                "VMs' shared storage in another way. Without them, a host that loses all power "
                "needs a switched PDU or an operator");
CLUSTERD_NOTICE(setup_watchdog_undecided, (risk),
                "The watchdogs stay off. {risk}. To choose, repeat the command with `--watchdog "
                "yes` or `--watchdog no`");
CLUSTERD_NOTICE(setup_watchdog_declined, (nodes),
                "The watchdogs of {nodes} stay off, as chosen. `--watchdog yes` changes that");
CLUSTERD_NOTICE(setup_watchdog_chosen, (nodes),
                "The watchdogs of {nodes} are armed while the cluster has VMs, unless you declare "
                "`on_quorum_loss: freeze`. They reset a host that is cut off from all networks");
CLUSTERD_NOTICE(setup_watchdog_automatic, (nodes),
                "The watchdogs of {nodes} are armed while the VMs' shared storage renews their "
                "leases too, so that a failure of the cluster network alone resets no host. "
                "Without shared storage, they stay off. `--watchdog yes` arms them in any case");

// ---- Steps ----

CLUSTERD_NOTICE(setup_step_create_key, (node), "{node}: create the Corosync key");
CLUSTERD_NOTICE(setup_step_create_authority, (node),
                "{node}: create the certificate authorities for live migration");
CLUSTERD_NOTICE(setup_step_qdevice_certificate, (node, host),
                "{node}: obtain a certificate from the quorum device {host}");
CLUSTERD_NOTICE(setup_step_copy_keys, (node, source), "{node}: copy the keys from {source}");
CLUSTERD_NOTICE(setup_step_admit_nodes, (node),
                "{node}: admit only the nodes to libvirt's TLS port");
CLUSTERD_NOTICE(setup_step_migration, (node),
                "{node}: install migration certificates and restart libvirt with TLS");
CLUSTERD_NOTICE(setup_step_watchdog, (node, device),
                "{node}: enter {device} in clusterd.yaml, and restart clusterd if it is running");
CLUSTERD_NOTICE(setup_step_quorum_node, (node), "{node}: configure clusterd without libvirt");
CLUSTERD_NOTICE(setup_step_satellite, (node), "{node}: disable Corosync, and store the node id");
CLUSTERD_NOTICE(setup_step_beacon, (node), "{node}: start clusterd-beacon");
CLUSTERD_NOTICE(setup_step_discard_keys, (node),
                "{node}: delete the keys of an interrupted replacement");
CLUSTERD_NOTICE(setup_step_write_conf, (node), "{node}: write corosync.conf");
CLUSTERD_NOTICE(setup_step_start, (node, service), "{node}: enable and start {service}");
CLUSTERD_NOTICE(setup_step_init, (node, cluster), "{node}: initialize cluster {cluster}");
CLUSTERD_NOTICE(setup_step_join, (node), "{node}: wait for the cluster state");
CLUSTERD_NOTICE(setup_step_drain, (node), "{node}: drain the node");
CLUSTERD_NOTICE(setup_step_release, (node), "{node}: wait until it holds no exclusive resource");
CLUSTERD_NOTICE(setup_step_leave, (node),
                "{node}: stop the cluster services, and delete the cluster's keys and state");
CLUSTERD_NOTICE(setup_step_confirm, (node), "{node}: record that the node has stopped");
CLUSTERD_NOTICE(setup_step_delete, (node), "{node}: delete the declaration");
CLUSTERD_NOTICE(setup_step_secret, (node, name), "{node}: write /etc/clusterd/secrets/{name}");

// ---- Results ----

CLUSTERD_NOTICE(setup_step_failed, (step, error),
                "The step \"{step}\" failed: {error}. Correct the cause and repeat the command, "
                "which continues where it stopped");
CLUSTERD_NOTICE(setup_certificates_skipped, (),
                "Migration certificates are not installed, because the hosts do not use the "
                "authority of `cluster setup`. See \"Enable live migration\"");
CLUSTERD_NOTICE(setup_doctor_finding, (nodes, result, message), "{result} on {nodes}: {message}");
CLUSTERD_NOTICE(setup_doctor_failed, (node, error), "Cannot run doctor on {node}: {error}");
CLUSTERD_NOTICE(setup_cluster_done, (cluster, nodes),
                "Cluster {cluster} is running on {nodes}. A failover also requires that you "
                "declare the nodes, their fence devices and the VMs with `clusterctl apply`");
CLUSTERD_NOTICE(setup_quorum_node_role, (node),
                "Declare {node} with `role: quorum`. It needs no fence device");
CLUSTERD_NOTICE(setup_node_added, (node),
                "{node} is a member of the cluster. It receives VMs once it is declared with its "
                "fence device");
CLUSTERD_NOTICE(setup_node_removed, (node),
                "{node} was removed from the cluster. Remove it from your files, and delete its "
                "fence device with `clusterctl delete fence-device`");
CLUSTERD_NOTICE(setup_removed_host_unchanged, (node),
                "{node} is unreachable and still has the cluster's state. Erase it before you use "
                "it again");
CLUSTERD_NOTICE(setup_secret_stored, (name, nodes),
                "/etc/clusterd/secrets/{name} is stored on {nodes}");

}  // namespace clusterd::notice

// Notices that clusterctl creates itself: results of its commands, and the checks of `doctor`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- The connection to the daemon ----

CLUSTERD_NOTICE(ctl_connection_failed, (error), "{error}");
CLUSTERD_NOTICE(ctl_query_timed_out, (),
                "clusterd is running but does not respond. Check `journalctl -u clusterd`, or run "
                "the command on another node");
CLUSTERD_NOTICE(ctl_command_timed_out, (timeout),
                "The command did not finish within {timeout}, but may still take effect. Check "
                "`clusterctl status` and `clusterctl history`");
CLUSTERD_NOTICE(ctl_connection_lost, (error),
                "The connection to clusterd was lost ({error}), but the command may still take "
                "effect. Check `clusterctl status` and `clusterctl history`");
CLUSTERD_NOTICE(ctl_filter_needs_vms, (),
                "--name, --node, --state and --problems apply only to `get vms`");
CLUSTERD_NOTICE(ctl_reply_unreadable, (),
                "Cannot read the reply of clusterd. Install the same version of clusterctl and "
                "clusterd");

// ---- Results of commands ----

CLUSTERD_NOTICE(ctl_file_invalid, (error), "{error}");
CLUSTERD_NOTICE(ctl_write_failed, (error), "{error}");
CLUSTERD_NOTICE(ctl_apply_done, (version), "Applied. The configuration version is now {version}");
CLUSTERD_NOTICE(ctl_apply_xml_layout_only, (), "Only comments or formatting have changed");
CLUSTERD_NOTICE(ctl_apply_invalid, (), "The configuration has errors. Nothing was applied");
CLUSTERD_NOTICE(ctl_plan_invalid, (), "The input has errors. No plan was computed");
CLUSTERD_NOTICE(ctl_what_if_no_node, (),
                "Specify at least one node with --down or --drain, or a site with --site");
CLUSTERD_NOTICE(ctl_export_done, (file, vms),
                "Wrote {file} and the domain XML of {vms:% VM|% VMs}. To restore this "
                "configuration, run:\n\n  clusterctl apply -f {file}");
CLUSTERD_NOTICE(ctl_export_failed, (error), "{error}. Nothing was exported");
CLUSTERD_NOTICE(ctl_export_invalid_name, (vm),
                "Cannot export VM {vm}: its name is not valid in a configuration file");
CLUSTERD_NOTICE(ctl_adopt_done, (vm, file),
                "Wrote {file} and the domain XML. Review both files, then run:\n\n"
                "  clusterctl apply -f {file}\n"
                "  virsh undefine --keep-nvram --keep-tpm {vm}    # if the domain is persistent; "
                "it keeps running");
CLUSTERD_NOTICE(ctl_adopt_disks, (disks),
                "\nEvery node that may run the VM needs access to its disks:\n  {disks:*\n  }");
CLUSTERD_NOTICE(ctl_adopt_not_found, (vm),
                "No undeclared VM named {vm} is running. Run `clusterctl discover` for a list");
CLUSTERD_NOTICE(ctl_adopt_invalid_name, (vm),
                "Cannot adopt {vm}: a VM name may contain only letters, digits, '.', '_' and '-'. "
                "Shut the VM down and rename it with `virsh domrename`");
CLUSTERD_NOTICE(ctl_adopt_on_other_node, (vm, node, error),
                "Cannot read the XML of {vm} from {node}: {error}. No file was written. Set up "
                "SSH to that node, or run `clusterctl discover --adopt {vm}` there");
CLUSTERD_NOTICE(ctl_adopt_ambiguous, (vm, node, other_node),
                "Cannot adopt {vm}: VMs with this name run on {node} and on {other_node}. Stop or "
                "rename one of them");
CLUSTERD_NOTICE(ctl_adopt_nothing, (), "All running VMs are declared. No file was written");
CLUSTERD_NOTICE(
    ctl_adopt_several_done, (vms, directory),
    "Wrote the declarations and the domain XML of {vms}. Review the files, then run:\n\n"
    "  clusterctl apply -f {directory}\n"
    "  virsh undefine --keep-nvram --keep-tpm VM    # on the node of each persistent "
    "domain; it keeps running");
CLUSTERD_NOTICE(ctl_diagnostics_saved, (files), "{files:*\n}");
CLUSTERD_NOTICE(ctl_diagnostics_not_found, (vm, record, other_nodes),
                "This node has no diagnostics{record:? named %} for {vm}"
                "{other_nodes:?. Diagnostics were saved on %}");
CLUSTERD_NOTICE(ctl_death_not_confirmed, (node),
                "Not confirmed, so nothing was changed. In a script, add `--confirm {node}`");
CLUSTERD_NOTICE(ctl_rebalance_not_confirmed, (),
                "Not confirmed, so no VM was migrated. In a script, add `--yes`");
CLUSTERD_NOTICE(ctl_fence_false_off, (device, node),
                "{device} reports \"off\" although {node} is running. The device is faulty or "
                "controls another host");

// ---- `clusterctl doctor` ----

CLUSTERD_NOTICE(doctor_corosync_unavailable, (error), "{error}");
CLUSTERD_NOTICE(doctor_satellite_id_unreadable, (error), "{error}");
CLUSTERD_NOTICE(doctor_beacon_running, (), "clusterd-beacon is running on this satellite");
CLUSTERD_NOTICE(doctor_beacon_stopped, (state),
                "clusterd-beacon is not running ({state}), so this satellite would be fenced when "
                "its daemon stops. Run `systemctl start clusterd-beacon`");
CLUSTERD_NOTICE(doctor_minimum_lease, (formula), "Minimum watchdog lease: {formula}");
CLUSTERD_NOTICE(doctor_hook_installed, (),
                "The libvirt hook is installed and prevents managed VMs from being started outside "
                "the cluster");
CLUSTERD_NOTICE(doctor_hook_missing, (path),
                "The libvirt hook {path} is missing, so this node starts no VMs. Reinstall the "
                "clusterd package");
CLUSTERD_NOTICE(doctor_hook_not_called, (problem), "This node starts no VMs: {problem}");
CLUSTERD_NOTICE(doctor_hook_unchecked, (error),
                "The libvirt hook is installed, but was not tested, which needs root and virsh"
                "{error:?: %}");
CLUSTERD_NOTICE(doctor_pacemaker_enabled, (),
                "Pacemaker will start when this host boots, and could then start a second copy of "
                "a VM. Run `systemctl mask pacemaker`");
CLUSTERD_NOTICE(doctor_suspend_disabled, (),
                "Suspend is disabled, so \"off\" from a fence device confirms that this host is "
                "powered off");
CLUSTERD_NOTICE(doctor_suspend_enabled, (),
                "This host can be suspended. A suspended host is reported as \"off\" but resumes "
                "with its VMs, so fencing cannot be confirmed and its VMs would not be recovered. "
                "Run `systemctl mask sleep.target suspend.target hibernate.target "
                "hybrid-sleep.target suspend-then-hibernate.target`");
CLUSTERD_NOTICE(doctor_directory_exposed, (path),
                "{path} is accessible to users other than root. Run `chmod 0700 {path}`");
CLUSTERD_NOTICE(doctor_libvirt_port_ok, (nodes), "Only {nodes} can connect to libvirt's TLS port");
CLUSTERD_NOTICE(doctor_libvirt_port_exposed, (path),
                "Any host that reaches libvirt's TLS port 16514 can block all VM starts on this "
                "node. List the nodes in {path}, and run /usr/share/clusterd/libvirt-filter");
CLUSTERD_NOTICE(doctor_libvirt_port_outdated, (admitted, nodes, path),
                "libvirt's TLS port admits the nodes [{admitted}], but Corosync has [{nodes}]. "
                "Correct {path}, and run /usr/share/clusterd/libvirt-filter");
CLUSTERD_NOTICE(doctor_libvirt_port_unchecked, (cause),
                "The filter of libvirt's TLS port was not checked: {cause}");
CLUSTERD_NOTICE(doctor_libvirt_limit_shared, (key),
                "Unauthenticated connections to libvirt's TLS port can block all VM starts on this "
                "node. Set {key} to at least 512 in libvirtd.conf, and restart libvirtd");
CLUSTERD_NOTICE(doctor_libvirt_socket_exposed, (path),
                "Every local user can connect to {path}, and can block all VM starts on this node "
                "by holding connections open. Run `chmod o= {path}`, and see SECURITY.md");
CLUSTERD_NOTICE(doctor_downtime_phases, (total, detection, membership, fencing, start, locks),
                "{total} (failure detection {detection}, membership change {membership}, fencing "
                "{fencing}, VM start {start}, disk locks {locks})");
CLUSTERD_NOTICE(doctor_longest_downtime, (node, vm, downtime),
                "If {node} crashes, {vm} has the longest predicted downtime: {downtime}");
CLUSTERD_NOTICE(doctor_rto_at_risk, (vm, rto, downtime),
                "{vm} has an rto of {rto}, but its predicted downtime is {downtime}");
CLUSTERD_NOTICE(doctor_rto_missed, (vm, rto, downtime),
                "{vm} has an rto of {rto}, but was down for {downtime} in its last failover");
CLUSTERD_NOTICE(doctor_heartbeats_ok, (node, storage),
                "{node} writes its heartbeat to {storage} and reads those of the other nodes");
CLUSTERD_NOTICE(doctor_heartbeats_missing, (node, storage, missing),
                "{node} finds no heartbeat of {missing} on {storage}. Check that these nodes "
                "have the same storage there, and that clusterd-heartbeat is running");
CLUSTERD_NOTICE(doctor_pools_unchecked, (error),
                "Cannot check whether libvirt's storage pools need a heartbeat device: {error}");
CLUSTERD_NOTICE(doctor_locks_unchecked, (vm, cause),
                "The disk locks of {vm} were not checked: {cause}");
CLUSTERD_NOTICE(doctor_migration_ok, (nodes), "A test domain migrates to {nodes}");
CLUSTERD_NOTICE(doctor_migration_vm_stays, (vm, node, reason),
                "{vm} would stay on {node} in a drain: {reason}");
CLUSTERD_NOTICE(doctor_migration_no_forecast, (node),
                "The migration of the VMs on {node} was not checked. For the cause, run clusterctl "
                "node drain {node} --dry-run");
CLUSTERD_NOTICE(doctor_migration_unreachable, (source, nodes, error),
                "A test migration from {source} to {nodes} has failed: {error}");
CLUSTERD_NOTICE(doctor_migration_certificate_missing, (path),
                "Live migration over TLS is not possible: QEMU's file {path} is missing");
CLUSTERD_NOTICE(doctor_probe_untrusted, (probe, owner, cause),
                "Probe {probe} of {owner} is not run on this node: {cause}");
CLUSTERD_NOTICE(doctor_fence_agent_untrusted, (device, cause),
                "The agent of fence device {device} is not run on this node: {cause}");
CLUSTERD_NOTICE(doctor_notify_untrusted, (cause),
                "The notify program is not run on this node: {cause}");
CLUSTERD_NOTICE(doctor_notify_unchecked, (error), "The notify program was not checked: {error}");
CLUSTERD_NOTICE(doctor_status_unavailable, (causes), "Cannot get the cluster status: {causes:*. }");
CLUSTERD_NOTICE(doctor_configuration_unchecked, (causes),
                "Disks, migration, fence devices and programs were not checked: {causes:*. }");
CLUSTERD_NOTICE(doctor_watchdog_unsafe, (node, cause),
                "{node} may resume after its VMs were restarted on other nodes, because "
                "cluster.fencing.allow_unsafe_watchdog accepts its watchdog: {cause}");
CLUSTERD_NOTICE(doctor_lease_without_storage, (node),
                "{node} cannot renew its watchdog lease through shared storage, so it is reset if "
                "the cluster network fails for longer than the lease. Check that half of the nodes "
                "share a storage with heartbeats, and that Corosync has a key. `cluster setup "
                "--watchdog auto` arms a watchdog only while it has that path");
CLUSTERD_NOTICE(
    doctor_watchdog_awaits_path, (nodes),
    "The watchdogs of {nodes} are off, because no storage heartbeat renews their "
    "leases. To arm them anyway, set cluster.on_quorum_loss to self_fence. A failure of "
    "the whole cluster network then resets these hosts");
CLUSTERD_NOTICE(doctor_lease_without_network, (node),
                "{node} cannot renew its watchdog lease over the network without its daemon and "
                "Corosync. Check that clusterd-heartbeat runs on all nodes, and that the firewalls "
                "allow the UDP port below link_probe_port (5403)");
CLUSTERD_NOTICE(doctor_power_loss, (nodes),
                "A loss of all power on {nodes} needs an operator, because the fence devices would "
                "fail too and no watchdog would confirm the death. Add a PDU as a second fencing "
                "level, or arm the watchdogs. To accept this, set cluster.reserve.power_loss to "
                "false");
CLUSTERD_NOTICE(doctor_reserve_insufficient, (limit, cause),
                "The reserve is insufficient (limited by {limit}): {cause}");
CLUSTERD_NOTICE(doctor_cluster_ok, (), "The cluster is operational and has no alarms");

}  // namespace clusterd::notice

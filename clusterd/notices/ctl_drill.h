// The steps and the results of `clusterctl drill`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a drill does not begin.
CLUSTERD_NOTICE(drill_needs_host, (),
                "Run the drill as root on a node that is declared in the section `nodes`, is "
                "online, and can run VMs");
CLUSTERD_NOTICE(drill_needs_image, (path),
                "The canary's image {path} is missing. It is in the package clusterd for amd64");
CLUSTERD_NOTICE(drill_cluster_blocked, (reason), "The drill cannot begin: {reason}");
CLUSTERD_NOTICE(drill_needs_storage, (),
                "The drill needs a storage for its own volume. Declare the one that holds the "
                "disks of your VMs in the section `storage`, and apply that file");
CLUSTERD_NOTICE(drill_storage_unsuitable, (storage),
                "Invalid --storage {storage}: expected a declared storage, or STORAGE/LUN");
CLUSTERD_NOTICE(drill_needs_lun, (storage, free),
                "The storage {storage} consists of LUNs. Declare a small one for drills, which "
                "they overwrite and erase, and add --storage {storage}/LUN{free:?. No VM uses %}");
CLUSTERD_NOTICE(drill_lun_taken, (lun, vm),
                "The LUN {lun} may have data of {vm}, and the drill would erase it. Name another");
CLUSTERD_NOTICE(drill_lun_has_data, (lun),
                "the LUN {lun} has data, and was left unchanged. Name a blank one");
CLUSTERD_NOTICE(drill_lun_too_large, (lun, size, limit),
                "The LUN {lun} has {size}, and the drill would back up and erase all of it. Name "
                "one of at most {limit}");
CLUSTERD_NOTICE(drill_lun_unreadable, (lun, error), "This node cannot use the LUN {lun}: {error}");
CLUSTERD_NOTICE(drill_node_lacks_copy, (node, storage),
                "{node} has no copy of the mirrors in {storage}. Select another --storage for it");
CLUSTERD_NOTICE(drill_repository_unknown, (repository), "No repository {repository} is declared");
CLUSTERD_NOTICE(drill_node_unusable, (node), "{node} is not an online node that can run VMs");
CLUSTERD_NOTICE(drill_fence_needs_nodes, (node),
                "To fence {node}, the drill must test it and a further online node, on which the "
                "canary is recovered");
CLUSTERD_NOTICE(drill_network_invalid, (text),
                "Invalid --network \"{text}\": expected BRIDGE[,vlan=NUMBER][,openvswitch=true] or "
                "`none`, at most eight times");
CLUSTERD_NOTICE(drill_method_unknown, (node, method),
                "Invalid --by {method}: expected `watchdog`, or a fence device of {node}");
CLUSTERD_NOTICE(drill_node_has_undeclared, (vm), "the undeclared VM {vm} runs on it");
CLUSTERD_NOTICE(drill_node_drained, (), "it is drained. Undrain it first");
CLUSTERD_NOTICE(drill_vm_stays, (vm, reason), "{vm} cannot leave it{reason:?: %}");
CLUSTERD_NOTICE(drill_drain_stops_vms, (vms), "its drain would stop or restart {vms}");
CLUSTERD_NOTICE(drill_spends_reserve, (limit),
                "while it is down, the VMs would lack their reserve for a further failure "
                "({limit}). Add --spend-reserve to accept that, as for other maintenance");
CLUSTERD_NOTICE(drill_identity_needs_reserve, (devices, limit),
                "{devices} cannot be identified, and may power off another node. The cluster would "
                "not recover from that: {limit}. Stop the VMs for this drill");
CLUSTERD_NOTICE(drill_identity_endangers_vm, (devices, vm),
                "{devices} cannot be identified, and may power off another node, on which the "
                "undeclared VM {vm} would not be recovered");
CLUSTERD_NOTICE(drill_fence_warning, (node),
                "The drill will drain {node}, and then cut its power or reset it, once for each "
                "method. Everything else that runs on that host ends without a shutdown");
CLUSTERD_NOTICE(drill_identity_warning, (devices),
                "{devices} cannot be identified without switching the power. If the wiring is "
                "wrong, ANOTHER NODE LOSES POWER");
CLUSTERD_NOTICE(
    drill_not_confirmed, (node),
    "The fence of {node} was not confirmed. Enter its name at the prompt, or add --yes");

// The results of steps.
CLUSTERD_NOTICE(drill_device_identified, (node), "the BMC has the system UUID of {node}");
CLUSTERD_NOTICE(drill_device_swapped, (device, node, other),
                "{device} is declared for {node}, but has the system UUID of {other}, and would "
                "power that host off. Correct its address");
CLUSTERD_NOTICE(drill_device_unidentified, (cause), "the device cannot be identified: {cause}");
CLUSTERD_NOTICE(drill_guid_of_no_node, (), "it has no GUID that belongs to exactly one node");
CLUSTERD_NOTICE(drill_device_no_bmc, (agent), "{agent} uses neither IPMI nor Redfish");
CLUSTERD_NOTICE(drill_created, (node, storage, networks),
                "it runs on {node}, with a disk in {storage}{networks:? and the networks %}");
CLUSTERD_NOTICE(drill_node_ready, (), "it has the disk and the networks of the canary");
CLUSTERD_NOTICE(drill_node_not_ready, (node, problem), "{node} cannot run the canary: {problem}");
CLUSTERD_NOTICE(drill_storage_not_shared, (node, storage, problem),
                "{node} does not share the storage {storage} with the other nodes: {problem}");
CLUSTERD_NOTICE(drill_node_skipped, (state), "the node's state is {state}");
CLUSTERD_NOTICE(drill_needs_earlier_step, (), "an earlier step has failed");
CLUSTERD_NOTICE(drill_migrated, (source, records),
                "from {source}, with {records:% intact record|% intact records}");
CLUSTERD_NOTICE(drill_canary_unprotected, (reason),
                "the canary has no synchronized secondary{reason:?: %}");
CLUSTERD_NOTICE(drill_taken_over, (source, node, records, checkpoints, paused),
                "from {source} to {node} without a restart, with {records:% intact record|% intact "
                "records}. {checkpoints} checkpoints a minute paused it {paused}% of the time");
CLUSTERD_NOTICE(drill_restarted, (start, records),
                "it started again in {start}, with {records:% intact record|% intact records}");
CLUSTERD_NOTICE(drill_restarted_elsewhere, (node, other, causes),
                "the canary has not started on {node}, but on {other}{causes:?: %}");
CLUSTERD_NOTICE(drill_frames_received, (node), "its broadcasts reach {node}");
CLUSTERD_NOTICE(drill_frames_missing, (network, node, listener),
                "broadcasts of the canary in the network {network} of {node} do not reach "
                "{listener}. Check the uplinks, VLANs and switch ports of both hosts");
CLUSTERD_NOTICE(drill_no_listener, (node, bridge), "{node} has no bridge {bridge} to listen on");
CLUSTERD_NOTICE(drill_no_network, (), "no VM has a bridge. Name one with --network");
CLUSTERD_NOTICE(drill_no_repository, (), "no repository is declared");
CLUSTERD_NOTICE(drill_awaits_job, (reason), "a job of the canary has not ended{reason:?: %}");
CLUSTERD_NOTICE(drill_backup_failed, (reason), "the backup has stored no point{reason:?: %}");
CLUSTERD_NOTICE(drill_single_node, (), "the canary has run on no other node");
CLUSTERD_NOTICE(drill_backed_up, (point), "the restore point is {point}");
CLUSTERD_NOTICE(drill_restored, (records), "the disk is back at record {records}");
CLUSTERD_NOTICE(drill_restore_wrong, (found, first, last),
                "the restored disk has {found:% record|% records}, but the canary had written "
                "{first} before the backup, and {last} after it");
CLUSTERD_NOTICE(drill_fenced, (confirmed, recovered, records),
                "its death was confirmed after {confirmed}, and the canary ran again after "
                "{recovered}, with {records:% intact record|% intact records}");
CLUSTERD_NOTICE(drill_device_failed, (devices, node, cause),
                "{devices} has not powered {node} off{cause:?: %}");
CLUSTERD_NOTICE(drill_other_node_lost, (cause, nodes), "{cause}. {nodes} was lost instead");
CLUSTERD_NOTICE(drill_watchdog_did_not_reset, (node, after),
                "the watchdog has not reset {node} within {after}. Check its driver, and the "
                "watchdog settings of the firmware");
CLUSTERD_NOTICE(drill_no_fence_method, (node), "{node} has no fence device and no armed watchdog");
CLUSTERD_NOTICE(drill_no_watchdog, (), "the node has no armed watchdog");
CLUSTERD_NOTICE(drill_satellite_has_no_watchdog, (), "a satellite never arms a watchdog");
CLUSTERD_NOTICE(drill_node_returned, (), "the node is online and no longer drained");
CLUSTERD_NOTICE(drill_vms_returned, (vms), "{vms} migrated back");
CLUSTERD_NOTICE(drill_vm_not_returned, (vm, node, cause),
                "{vm} has not returned to {node}: {cause}");
CLUSTERD_NOTICE(drill_device_silent, (device),
                "{device} has not reported \"on\" since the node booted");
CLUSTERD_NOTICE(drill_point_not_deleted, (cause),
                "the canary and its disk are deleted, but its restore point may remain: {cause}");
CLUSTERD_NOTICE(drill_cleaned_up, (), "the canary and its disk are deleted");
CLUSTERD_NOTICE(drill_point_kept, (point, repository),
                "the canary and its disk are deleted. Its point {point} remains, because "
                "{repository} is append-only");

// The canary.
CLUSTERD_NOTICE(drill_canary_state, (state, reason), "the canary is {state}{reason:?: %}");
CLUSTERD_NOTICE(drill_canary_unreadable, (node, error),
                "cannot read the canary through libvirt on {node}: {error}");
CLUSTERD_NOTICE(drill_canary_silent, (node), "the canary on {node} has not written a record yet");
CLUSTERD_NOTICE(drill_canary_rebooted, (node), "the canary has booted again on {node}");
CLUSTERD_NOTICE(drill_records_lost, (node, found, written),
                "on {node}, the canary has found {found:% intact record|% intact records}, "
                "although it had flushed {written}. The storage loses writes, or is not the same "
                "on all nodes");
CLUSTERD_NOTICE(drill_canary_io_error, (node), "the canary's disk has failed on {node}");
CLUSTERD_NOTICE(drill_canary_full, (), "the canary's disk is full after about four hours");
CLUSTERD_NOTICE(drill_awaits_node, (node, state, reason), "{node} is {state}{reason:?: %}");
CLUSTERD_NOTICE(drill_awaits_mirror, (mirror, state, reason),
                "the mirror {mirror} is {state}{reason:?: %}");
CLUSTERD_NOTICE(drill_awaits_fence, (node), "the fence of {node} has not ended");
CLUSTERD_NOTICE(drill_awaits_volume, (volume), "the volume {volume} is still in use");
CLUSTERD_NOTICE(drill_interrupted, (), "The drill was interrupted");

// The result of the command.
CLUSTERD_NOTICE(drill_step, (result, step, subject, took, detail),
                "{result}: {step}{subject:? %}{took:? (%)}: {detail}");
CLUSTERD_NOTICE(drill_not_proven, (steps), "Not proven: {steps}");
CLUSTERD_NOTICE(drill_fence_not_tested, (),
                "No node was fenced. `clusterctl drill --fence NODE` proves the fencing of one");
CLUSTERD_NOTICE(drill_report_written, (path), "The report is {path}");
CLUSTERD_NOTICE(drill_not_clean, (cause),
                "The drill could not clean up: {cause}. Run `clusterctl drill --clean-up`");
CLUSTERD_NOTICE(drill_remains_removed, (vm), "Cleaned up after the drill with the canary {vm}");
CLUSTERD_NOTICE(drill_no_remains, (), "No drill has left anything");

}  // namespace clusterd::notice

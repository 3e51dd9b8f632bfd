// Notices about the ownership of recovery plans, and about the operations that change it.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a VM of a plan does not start.
CLUSTERD_NOTICE(plan_owned_elsewhere, (plan, site), "Recovery plan {plan} is owned by site {site}");
CLUSTERD_NOTICE(
    plan_awaits_site, (plan, site),
    "Site {site} has not confirmed that it runs no VM of recovery plan {plan}. If all "
    "hosts of {site} are off, run: clusterctl site resume {plan} --confirm-down {site}");
CLUSTERD_NOTICE(plan_awaits_pairing, (plan, site),
                "Site {site} is not paired, and may be running the VMs of recovery plan {plan}. "
                "Pair the sites. If {site} does not exist yet or all its hosts are off, run: "
                "clusterctl site resume {plan} --confirm-down {site}");
CLUSTERD_NOTICE(plan_disputed, (plan, site),
                "This site and {site} have both taken recovery plan {plan} over, each without "
                "knowing of the other. At the site whose data you want to keep, run: clusterctl "
                "site resume {plan} --use-old-disks");
CLUSTERD_NOTICE(plan_busy, (plan, operation),
                "A {operation} of recovery plan {plan} is in progress");
CLUSTERD_NOTICE(plan_disks_not_current, (vm, plan),
                "The disks of {vm} at this site have not been recovered. To try again, run: "
                "clusterctl site failover {plan}");

// Rejections.
CLUSTERD_NOTICE(plan_not_found, (plan), "There is no recovery plan {plan}");
CLUSTERD_NOTICE(plan_owned_here, (plan), "This site already owns recovery plan {plan}");
CLUSTERD_NOTICE(plan_needs_home_site, (plan, site),
                "Only the home site, {site}, can fail {plan} back. To hand it over from here, run: "
                "clusterctl site switchover {plan}");
CLUSTERD_NOTICE(plan_peer_unreachable, (site), "Site {site} is not reachable");
CLUSTERD_NOTICE(plan_peer_not_ready, (plan, site),
                "Site {site} does not have the current state of recovery plan {plan} yet, or is "
                "busy with another operation. Try again later");
CLUSTERD_NOTICE(plan_peer_has_problem, (site, problem),
                "Site {site} could not run the VMs: {problem}");
CLUSTERD_NOTICE(plan_peer_lacks_replica, (vm, site),
                "Site {site} has no replica of {vm} yet. See: clusterctl site status");
CLUSTERD_NOTICE(plan_replica_late, (vm, age, rpo),
                "The newest recovery point of {vm} is {age} old, which exceeds the RPO of {rpo}. "
                "The VMs would be down until the rest is sent. Wait for replication to catch up, "
                "or use --force");
CLUSTERD_NOTICE(plan_replica_failing, (vm, cause),
                "The replication of {vm} is failing, so the VMs could stay down. Remove the cause, "
                "or use --force. Cause: {cause}");
CLUSTERD_NOTICE(plan_peer_diverged, (plan, site),
                "The disks at site {site} are not a replica. At {site}, run: clusterctl site "
                "reprotect {plan}");
CLUSTERD_NOTICE(plan_vm_unmanaged, (vm), "{vm} is unmanaged, so the cluster cannot stop it");
CLUSTERD_NOTICE(plan_vm_uses_resources, (vm),
                "The last changes of {vm} cannot be read, because its resources stop with it");
CLUSTERD_NOTICE(plan_vms_not_vacated, (plan),
                "VMs of recovery plan {plan} may still be active at this site. See: clusterctl "
                "status");
CLUSTERD_NOTICE(plan_has_no_points, (plan),
                "This site has no recovery point of any VM of recovery plan {plan}");
CLUSTERD_NOTICE(plan_has_no_instant, (plan),
                "This site knows no recent instant that all VMs of recovery plan {plan} share. Add "
                "--newest to start each VM from its own newest point, or choose a --point from: "
                "clusterctl site points {plan}");
CLUSTERD_NOTICE(plan_has_no_history, (plan),
                "The storage replicates recovery plan {plan}, so no earlier point can be chosen");
CLUSTERD_NOTICE(plan_has_only_old_disks, (plan, site),
                "This site has only the disks from before {site} took over recovery plan {plan}. "
                "To give up all later data, run: clusterctl site resume {plan} --use-old-disks "
                "--confirm-down {site}");
CLUSTERD_NOTICE(plan_overwrite_unconfirmed, (plan, vms),
                "The disks of {vms} at this site contain writes that the owner of {plan} does not "
                "have. Copy what you need, and add --yes to overwrite them");
CLUSTERD_NOTICE(plan_disks_unconfirmed, (difference), "{difference}. To accept that, add --yes");
CLUSTERD_NOTICE(plan_disks_pending, (disks),
                "The VMs would arrive with the disks of their next start, and these differ from "
                "the ones that the guests have now: {disks}");
CLUSTERD_NOTICE(plan_mirrored_disks_changed, (disks),
                "The disks of some VMs have changed since the storage last replicated them. They "
                "would start with the declared ones, which the guests may not have had: {disks}");
CLUSTERD_NOTICE(
    plan_devices_larger, (disks),
    "Some disks would have the size of the raw devices that hold their replicas, which "
    "are larger. The rest reads as zeros, and the way back needs that size too: {disks}");
CLUSTERD_NOTICE(plan_disks_of_vm, (vm, targets), "{vm} ({targets})");
CLUSTERD_NOTICE(plan_nothing_to_cancel, (plan), "Recovery plan {plan} has no open operation");
CLUSTERD_NOTICE(plan_activation_irreversible, (plan),
                "This site has taken over recovery plan {plan}, and is recovering its disks. Only "
                "a recovery that fails can be cancelled");
CLUSTERD_NOTICE(site_down_unconfirmed, (site),
                "Make sure that every host of site {site} is off, and add --confirm-down {site}");
CLUSTERD_NOTICE(site_confirmation_void, (site),
                "Site {site} is not down: one of its hosts is in contact with this site. Power off "
                "all of its hosts, or use `clusterctl site switchover` there");
CLUSTERD_NOTICE(plan_step_not_due, (plan), "Recovery plan {plan} has changed since this entry");
CLUSTERD_NOTICE(site_contact_unexpected, (site), "Site {site} is not paired with this site");

// Rejected configuration changes.
CLUSTERD_NOTICE(plan_site_fixed, (plan, site),
                "site {site} still has recovery plan {plan}. Delete the plan, and wait until "
                "{site} has removed it");
CLUSTERD_NOTICE(plan_vm_still_member, (vm, plan),
                "{vm} belongs to recovery plan {plan} until the other site has confirmed its "
                "removal. Remove it from {plan} first");
CLUSTERD_NOTICE(plan_change_needs_home, (plan, site),
                "the VMs of recovery plan {plan} can change only while they are at its home site "
                "and no operation is open. If {site} is lost for good, unpair it and delete the "
                "plan");

// History events and results.
CLUSTERD_NOTICE(plan_cleared, (plan, site),
                "Site {site} has confirmed that this site owns recovery plan {plan}");
CLUSTERD_NOTICE(plan_claimed, (plan, generation, site),
                "This site owns recovery plan {plan} at generation {generation}: an operator has "
                "confirmed that all hosts of {site} are off");
CLUSTERD_NOTICE(plan_chosen, (plan, generation, site),
                "This site owns recovery plan {plan} at generation {generation}: an operator has "
                "preferred its data to that of {site}");
CLUSTERD_NOTICE(plan_lost, (plan, generation, site),
                "Site {site} has taken over recovery plan {plan} at generation {generation}. Its "
                "VMs are stopped here, and their disks are kept");
CLUSTERD_NOTICE(plan_handed_over, (plan, generation, site),
                "Recovery plan {plan} was handed over to site {site} at generation {generation}");
CLUSTERD_NOTICE(
    hold_left_plan, (vm),
    "the VM has left its recovery plan, so it may be running at the other site, and its "
    "disks here may be outdated. To leave it there, run `clusterctl delete vm {vm}`. "
    "When that site can no longer start it, run `clusterctl vm release {vm}`");
CLUSTERD_NOTICE(plan_vm_recovered, (vm, age),
                "The disks of {vm} were recovered; its data is {age} old");
CLUSTERD_NOTICE(plan_vm_disk_omitted, (vm, source),
                "{vm} starts without its declared disk {source}, which the guest did not have at "
                "the recovery point. That disk is unchanged");
CLUSTERD_NOTICE(plan_vm_disk_added, (vm, device, source),
                "{vm} starts with {source} as {device}, which the guest had at the recovery point "
                "but which is not declared. See: clusterctl vm export {vm}");
CLUSTERD_NOTICE(plan_vm_disk_larger, (vm, target, size),
                "The disk {target} of {vm} has the {size} of its device, which is more than at the "
                "recovery point. The rest reads as zeros. A device of the other site needs that "
                "size too");
CLUSTERD_NOTICE(plan_vm_declaration_kept, (vm, reason),
                "{vm} has the disks of its recovery point, but keeps its declaration, because the "
                "domain of that point cannot be declared here: {reason}");
CLUSTERD_NOTICE(plan_withdrawn, (changes), "The home site has deleted a recovery plan: {changes}");
CLUSTERD_NOTICE(
    plan_withdrawal_failed, (reason),
    "The home site has deleted a recovery plan, but it cannot be deleted here: {reason}");
CLUSTERD_NOTICE(site_contact_made, (site), "Site {site} is reachable");
CLUSTERD_NOTICE(site_contact_lost, (site), "No node is in contact with site {site}");
CLUSTERD_NOTICE(plan_operation_begun, (operation, plan), "The {operation} of {plan} has begun");
CLUSTERD_NOTICE(plan_operation_done, (operation, plan), "The {operation} of {plan} is complete");
CLUSTERD_NOTICE(plan_operation_possible, (operation, plan),
                "The {operation} of {plan} passes its checks. Nothing was changed");
CLUSTERD_NOTICE(plan_operation_failed, (operation, plan, reason),
                "The {operation} of {plan} is incomplete: {reason}");
CLUSTERD_NOTICE(plan_cancelled, (), "it was cancelled");
CLUSTERD_NOTICE(plan_timed_out, (cause), "it made no progress until its deadline. {cause}");
CLUSTERD_NOTICE(plan_cancelled_late, (site),
                "it was cancelled after the handover, so site {site} remains the owner");
CLUSTERD_NOTICE(plan_superseded, (), "the owner of the plan has changed meanwhile");
CLUSTERD_NOTICE(plan_failed_at_peer, (site),
                "site {site} could not do its part. At {site}, see: clusterctl site status");
CLUSTERD_NOTICE(plan_vms_not_recovered, (vms), "the disks of {vms} were not recovered");
CLUSTERD_NOTICE(plan_vms_not_started, (vms),
                "{vms} did not start. The cluster keeps trying; see: clusterctl status");

// Progress.
CLUSTERD_NOTICE(progress_site_silence, (site, silence),
                "Waiting until site {site} has been silent for {silence}");
CLUSTERD_NOTICE(progress_site_stopping, (vms), "Stopping {vms}");
CLUSTERD_NOTICE(progress_site_sending, (vms), "Sending the last changes of {vms}");
CLUSTERD_NOTICE(progress_site_handed_over, (site), "Site {site} is starting the VMs");
CLUSTERD_NOTICE(progress_site_resyncing, (vms), "Receiving the differences of {vms}");
CLUSTERD_NOTICE(progress_site_requesting, (site), "Site {site} is stopping the VMs");
CLUSTERD_NOTICE(progress_site_activating, (vms), "Recovering the disks of {vms}");
CLUSTERD_NOTICE(progress_site_starting, (vms), "Starting {vms}");
CLUSTERD_NOTICE(progress_site_retrying, (vm, error), "{vm} is being retried: {error}");

}  // namespace clusterd::notice

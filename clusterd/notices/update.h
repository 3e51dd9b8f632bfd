// Notices of `clusterctl cluster update`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- The plan ----

CLUSTERD_NOTICE(update_plan, (nodes, command, reboot),
                "Nodes to update, in this order: {nodes}{command:?\nCommand: %}\nReboot: {reboot}");
CLUSTERD_NOTICE(update_continues, (started), "This continues the update of {started}");
CLUSTERD_NOTICE(update_replaces, (started),
                "This replaces the unfinished update of {started}, which --resume would continue");
CLUSTERD_NOTICE(update_stays_drained, (node), "{node} is already drained, and stays drained");
CLUSTERD_NOTICE(update_ends_drain, (node),
                "An unfinished update has drained {node}, so this update undrains it. If the "
                "present drain has another reason, omit {node}");
CLUSTERD_NOTICE(update_without_forecasts, (),
                "A node is in the middle of an update, so each drain is checked only just before "
                "it begins");
CLUSTERD_NOTICE(update_node_not_empty, (node), "{node} is no longer drained, or still runs a VM");
CLUSTERD_NOTICE(update_stops_vms, (node, vms), "The drain of {node} stops or restarts {vms}");
CLUSTERD_NOTICE(update_breaks_reserve, (nodes),
                "The reserve is insufficient during the update of {nodes}, so the failure of "
                "another node might not be recovered");
CLUSTERD_NOTICE(update_not_confirmed, (), "The update was not confirmed. Use --yes in a script");
CLUSTERD_NOTICE(update_none, (), "There is no update to resume");
CLUSTERD_NOTICE(update_command_busy, (node),
                "The command of an earlier update is still running on {node}. Use --resume");

// ---- Why a node cannot be taken out of service, or is not ready ----

CLUSTERD_NOTICE(update_node_blocked, (node, cause), "{node} cannot be updated now: {cause}");
CLUSTERD_NOTICE(update_no_quorum, (), "the other nodes would have no quorum without it");
CLUSTERD_NOTICE(update_vm_stays, (vm),
                "{vm} cannot leave it, and would go down in a reboot. Stop the VM, omit the node, "
                "or use `--reboot never`");
CLUSTERD_NOTICE(update_mirror_unsafe, (mirror),
                "the mirror {mirror} does not have two current and verified copies");
CLUSTERD_NOTICE(update_node_not_ready, (node, cause), "{node} is not ready: {cause}");
CLUSTERD_NOTICE(update_not_rebooted, (), "its host has not shut down yet");
CLUSTERD_NOTICE(update_device_unverified, (device),
                "the fence device {device} has not reported it as powered on");
CLUSTERD_NOTICE(update_not_fenceable, (), "it could not be fenced");
CLUSTERD_NOTICE(update_watchdog_untrusted, (), "its watchdog is not armed and trusted");
CLUSTERD_NOTICE(update_no_device_vote, (), "the quorum device does not vote for it");
CLUSTERD_NOTICE(update_storage_lost, (storage), "it cannot use the storage {storage}");
CLUSTERD_NOTICE(update_condition, (kind, subject), "it has the {kind} condition {subject}");
CLUSTERD_NOTICE(update_vm_unready, (vm, cause), "it could not run {vm}: {cause}");

// ---- Steps ----

CLUSTERD_NOTICE(update_step_begin, (node), "{node}: record the update");
CLUSTERD_NOTICE(update_step_check, (node), "{node}: check that the cluster can do without it");
CLUSTERD_NOTICE(update_step_command, (node), "{node}: run the command");
CLUSTERD_NOTICE(update_step_reboot, (node), "{node}: reboot");
CLUSTERD_NOTICE(update_step_wait, (node), "{node}: wait until it is ready");
CLUSTERD_NOTICE(update_step_test, (node), "{node}: run a test guest");
CLUSTERD_NOTICE(update_step_undrain, (node), "{node}: undrain the node");
CLUSTERD_NOTICE(update_step_return, (node, vm), "{node}: migrate {vm} back");
CLUSTERD_NOTICE(update_step_end, (node), "{node}: record that it is up to date");
CLUSTERD_NOTICE(update_command_running, (node, output),
                "The command is running on {node}{output:?: %}");

// ---- Results ----

CLUSTERD_NOTICE(update_host_error, (node, error), "{node}: {error}");
CLUSTERD_NOTICE(update_command_failed, (node, status, output),
                "The command has exited with status {status} on {node}{output:?: %}. Its output is "
                "in /var/lib/clusterd/update/output there");
CLUSTERD_NOTICE(update_command_aborted, (node),
                "The command was killed on {node}, or the host has restarted while it ran");
CLUSTERD_NOTICE(
    update_test_failed, (node, error),
    "{node} has not proven that it can run a VM, so no further host is updated. {error}");
CLUSTERD_NOTICE(update_test_omitted, (node),
                "{node} has not run a test guest, because its clusterd is too old for that");
CLUSTERD_NOTICE(update_test_tolerated, (node),
                "{node} cannot run a test guest, which --force accepts because it failed before "
                "this attempt too");
CLUSTERD_NOTICE(update_lock_lost, (node),
                "The connection that locks {node} against other commands has ended");
CLUSTERD_NOTICE(update_vm_not_returned, (vm, node, error),
                "{vm} has not returned to {node}: {error}. --resume leaves it where it is");
CLUSTERD_NOTICE(update_stopped, (step), "The update has stopped at the step \"{step}\"");
CLUSTERD_NOTICE(update_left_drained, (node),
                "{node} stays drained until the update continues, or you undrain it");
CLUSTERD_NOTICE(update_progress, (finished, unfinished),
                "{finished:?Finished: %. }Not finished: {unfinished}");
CLUSTERD_NOTICE(update_how_to_resume, (),
                "After a failure or an interruption, `clusterctl cluster update --resume` "
                "continues from any node");
CLUSTERD_NOTICE(update_continues_after_boot, (node),
                "This host is rebooting, and then completes the update of {node} by itself. "
                "`clusterctl cluster update --resume` confirms that, and does what remains");
CLUSTERD_NOTICE(update_reboot_omitted, (node), "{node} needs a reboot, which was omitted");
CLUSTERD_NOTICE(update_done, (started, nodes), "The update of {started} is complete on {nodes}");

}  // namespace clusterd::notice

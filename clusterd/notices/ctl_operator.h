// Notices of the clusterctl commands that select, wait for, edit and inspect objects.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(ctl_help_unknown_command, (command, help),
                "Unknown command '{command}'. Run `{help}` for a list");
CLUSTERD_NOTICE(ctl_similar_commands, (commands), "Did you mean `{commands:*` or `}`?");
CLUSTERD_NOTICE(ctl_version, (version), "clusterctl {version}");
CLUSTERD_NOTICE(ctl_not_confirmed, (),
                "Not confirmed, so nothing was changed. In a script, add `--yes`");
CLUSTERD_NOTICE(ctl_migrate_ambiguous, (name),
                "{name} is both a VM and a node. Name the target with --to, or migrate the VM "
                "{name} separately");
CLUSTERD_NOTICE(ctl_migrate_unknown, (name, nodes),
                "{name} is neither a VM nor a node (nodes: {nodes})");
CLUSTERD_NOTICE(ctl_prune_incomplete, (nodes),
                "--prune needs the whole configuration, but the files lack the {nodes:node %|nodes "
                "%}. Pass all files. To remove a node, use `clusterctl node remove`");
CLUSTERD_NOTICE(ctl_prune_not_stopped, (vms),
                "the files lack {vms}, but --prune deletes only stopped VMs. Pass all files, or "
                "run `clusterctl vm stop` first");
CLUSTERD_NOTICE(ctl_prune_section_empty, (section, count),
                "the files declare nothing under `{section}`, so --prune keeps its {count:% "
                "object|% objects}. Pass all files, or use `clusterctl delete`");
CLUSTERD_NOTICE(ctl_prune_firmware, (vm),
                "--prune keeps {vm}, because a deletion discards its replicated UEFI variables "
                "and TPM state. Use `clusterctl delete vm {vm}`");
CLUSTERD_NOTICE(ctl_prune_plans_kept, (plans),
                "the files lack {plans}, but --prune keeps recovery plans. Use `clusterctl delete "
                "recovery-plan`");
CLUSTERD_NOTICE(
    ctl_prune_conflict, (),
    "The configuration was changed meanwhile, so nothing was applied. Run the command again");
CLUSTERD_NOTICE(ctl_history_time_invalid, (text),
                "Invalid time '{text}': expected a time such as 2026-12-17T03:00:00Z, or an age "
                "such as 30m or 2h");
CLUSTERD_NOTICE(ctl_history_interrupted, (cause),
                "New events will be shown when clusterd responds again: {cause}");
CLUSTERD_NOTICE(ctl_selection_missing, (), "Give one or more names, or --selector");
CLUSTERD_NOTICE(ctl_selector_invalid, (selector),
                "Invalid selector '{selector}': expected KEY=VALUE or KEY!=VALUE, separated by "
                "commas");
CLUSTERD_NOTICE(ctl_selector_unknown_label, (label, known),
                "The label '{label}' does not exist{known:? (known labels: %)}");
CLUSTERD_NOTICE(ctl_selector_ambiguous_label, (label),
                "Both VMs and nodes have the label '{label}'. Write vm/{label} or node/{label}");
CLUSTERD_NOTICE(ctl_selector_no_match, (selector), "Nothing matches the selector '{selector}'");
CLUSTERD_NOTICE(ctl_wait_done, (names, state), "{names}: {state}");
CLUSTERD_NOTICE(ctl_wait_pending, (name, state, reason), "{name} is {state}{reason:?: %}");
CLUSTERD_NOTICE(ctl_wait_state_outdated, (),
                "This node has no quorum or is not synced, so its information may be outdated");
CLUSTERD_NOTICE(ctl_wait_timed_out, (state, timeout),
                "The state {state} was not reached within {timeout}. --timeout changes this limit");
CLUSTERD_NOTICE(ctl_not_declared, (section, name),
                "{section}.{name} is not declared in this cluster. Run `clusterctl get config` for "
                "a list");
CLUSTERD_NOTICE(ctl_get_arguments_conflict, (),
                "`get config` takes no names or selector. --name, --node, --state and --problems "
                "cannot be combined with names, a selector or `-o yaml`");
CLUSTERD_NOTICE(ctl_edit_usage, (),
                "`edit cluster` takes no name, all other kinds need one, and --xml applies only to "
                "a VM");
CLUSTERD_NOTICE(
    ctl_edit_editor_failed, (),
    "The editor failed, so nothing was applied. Set VISUAL or EDITOR to choose another");
CLUSTERD_NOTICE(ctl_edit_unchanged, (), "The file is unchanged or empty, so nothing was applied");
CLUSTERD_NOTICE(ctl_edit_conflict, (),
                "The configuration was changed in the meantime, so nothing was applied. "
                "Run the command again");
CLUSTERD_NOTICE(ctl_edit_kept, (file), "Your changes are saved in {file}");
CLUSTERD_NOTICE(ctl_batch_confirmation, (), "--not-on is a confirmation, and takes exactly one VM");
CLUSTERD_NOTICE(ctl_batch_unmanaged, (vm), "{vm} was skipped because it is unmanaged");
CLUSTERD_NOTICE(ctl_batch_failed, (vm), "The command for {vm} did not succeed");
CLUSTERD_NOTICE(ctl_batch_not_sent, (vms), "No command was sent for {vms}");
CLUSTERD_NOTICE(ctl_console_inactive, (vm, state),
                "{vm} has no console because it is active on no node (state: {state})");
CLUSTERD_NOTICE(ctl_console_needs_terminal, (), "The console needs a terminal, and has no --json");
CLUSTERD_NOTICE(ctl_console_no_virsh, (error),
                "Cannot run virsh: {error}. Install the package libvirt-clients");
CLUSTERD_NOTICE(ctl_bundle_part_failed, (file, cause), "{file} is missing: {cause}");
CLUSTERD_NOTICE(ctl_bundle_part_has_errors, (file), "{file} reports a problem or is incomplete");
CLUSTERD_NOTICE(ctl_bundle_node_missing, (node, cause), "{node} is missing: {cause}");
CLUSTERD_NOTICE(ctl_bundle_node_problem, (node, problem), "{node}: {problem}");
CLUSTERD_NOTICE(ctl_bundle_other_version, (file, version),
                "{file} is missing, because version {version} has recorded it");
CLUSTERD_NOTICE(ctl_bundle_recording_too_large, (file, limit),
                "{file} and older segments are missing, because the recording exceeds {limit}");
CLUSTERD_NOTICE(ctl_bundle_secret_remains, (file),
                "{file} is missing, because a secret could not be removed from it");
CLUSTERD_NOTICE(ctl_bundle_secrets_unknown, (),
                "Without the recording, the logs were not searched for this cluster's passwords. "
                "Check them before you share the bundle");
CLUSTERD_NOTICE(ctl_bundle_replay_differs, (file, step),
                "Without its secrets, {file} replays differently, first in its step {step}");
CLUSTERD_NOTICE(doctor_ports_unreserved, (),
                "clusterd-ports.service has failed or is masked, so a local user may be able to "
                "take the port of a stopped service. See `systemctl status clusterd-ports`");
CLUSTERD_NOTICE(ctl_bundle_written, (file),
                "Wrote {file}. It contains names, addresses and logs, so read it before you share "
                "it");

}  // namespace clusterd::notice

// Notices of clusterctl for scripts: its own errors, `health` and `--host`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Errors of any command ----

CLUSTERD_NOTICE(ctl_usage_invalid, (error), "{error}");
CLUSTERD_NOTICE(ctl_command_aborted, (error),
                "The command was aborted: {error}. Check `clusterctl status` and `clusterctl "
                "history`");
CLUSTERD_NOTICE(ctl_no_vm_name_matches, (text), "No VM has a name that contains {text}");
CLUSTERD_NOTICE(ctl_failover_not_recorded, (id),
                "Failover {id} is not recorded. Run `clusterctl failover list` for a list");

// ---- `clusterctl health` ----

CLUSTERD_NOTICE(monitor_not_initialized, (), "This node belongs to no cluster");
CLUSTERD_NOTICE(monitor_no_quorum, (), "This node has no quorum");
CLUSTERD_NOTICE(monitor_not_synced, (), "This node does not have the current cluster state");
CLUSTERD_NOTICE(monitor_node_state, (node, state), "Node {node} is in the state {state}");
CLUSTERD_NOTICE(monitor_vm_state, (vm, state, health),
                "VM {vm} is in the state {state} (health: {health})");

// ---- `clusterctl --host` ----

CLUSTERD_NOTICE(remote_program_failed, (host, error),
                "Cannot run clusterctl on {host}: {error}. Install the same version there");
CLUSTERD_NOTICE(remote_shell_prints, (host),
                "The output from {host} does not come from clusterctl alone. Remove the commands "
                "that print text from the startup files of the login shell there");
CLUSTERD_NOTICE(remote_extraction_rejected, (host),
                "--to cannot be used with --host, because the files would be written on {host}. "
                "Run the command there, and then copy the files");
CLUSTERD_NOTICE(remote_path_on_host, (option, host), "The path of {option} refers to {host}");

}  // namespace clusterd::notice

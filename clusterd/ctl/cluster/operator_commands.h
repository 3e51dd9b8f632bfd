// The commands that select, wait for, edit and inspect objects.
#pragma once

#include "clusterd/config/write_declarations.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/selection.h"

namespace clusterd::ctl {

[[nodiscard]] Commands wait_commands();            // wait
[[nodiscard]] Commands edit_commands();            // edit
[[nodiscard]] Commands support_bundle_commands();  // support-bundle

// A final reply, or the reasons to keep waiting.
using WaitResult = std::variant<ControlReply, std::vector<Notice>>;

// Calls `check` until it returns a reply other than ReplyCode::unavailable, and shows the progress.
// After `options.timeout`, returns a failure that names `condition` and the last reasons.
[[nodiscard]] ControlReply poll_until(const Options& options, const std::string& condition,
                                      const std::function<WaitResult(const Options&)>& check);

// Polls until a synced and quorate node reports all selected objects in the state `condition` or,
// for "healthy", running with passing health checks. Returns a rejection after `options.timeout`,
// or the failure of query_selected(). An unreachable daemon is retried until the timeout.
[[nodiscard]] ControlReply wait_for_state(const Options& options, Selectable kind,
                                          NameSelection selection, const std::string& condition);
// Returns the files of write_declarations() for a part of `config`. Fails with a rejection if an
// object of `scope` is not declared in this cluster.
[[nodiscard]] std::variant<std::map<std::string, std::string>, ControlReply> export_scope(
    const Configuration& config, const config::ExportScope& scope);

// Prints a part of the stored configuration as YAML, and returns the exit code.
[[nodiscard]] int print_declarations(const Options& options, const config::ExportScope& scope);
// Sends `request` for each selected VM, and returns the exit code. Nothing is sent if the selection
// is invalid.
[[nodiscard]] int command_vms(const Options& options, VmCommand request,
                              const NameSelection& selection);
[[nodiscard]] Command vm_console_command();         // vm console
[[nodiscard]] Command vm_pause_captures_command();  // vm pause-captures
// Returns the URI of this host's libvirt if the domain is known to be active there.
[[nodiscard]] std::optional<std::string> local_uri_of_domain(const Options& options,
                                                             const std::string& uuid);

}  // namespace clusterd::ctl

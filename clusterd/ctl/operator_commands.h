// The commands that select, wait for, edit and inspect objects.
#pragma once

#include "clusterd/ctl/command.h"
#include "clusterd/ctl/selection.h"

namespace clusterd::ctl {

[[nodiscard]] Commands wait_commands();  // wait

// Polls until a synced and quorate node reports all selected objects in the state `condition` or,
// for "healthy", running with passing health checks. Returns a rejection after `options.timeout`,
// or the failure of query_selected(). An unreachable daemon is retried until the timeout.
[[nodiscard]] ControlReply wait_for_state(const Options& options, Selectable kind,
                                          NameSelection selection, const std::string& condition);

}  // namespace clusterd::ctl

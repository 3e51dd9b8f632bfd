// Notices of the clusterctl commands that select, wait for, edit and inspect objects.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(ctl_help_unknown_command, (command, parent),
                "Unknown command '{command}'. Run `{parent} --help` for a list");
CLUSTERD_NOTICE(ctl_history_time_invalid, (text),
                "Invalid time '{text}': expected a time such as 2026-12-17T03:00:00Z, or an age "
                "such as 30m or 2h");
CLUSTERD_NOTICE(ctl_history_interrupted, (cause),
                "New events will be shown when clusterd responds again: {cause}");

}  // namespace clusterd::notice

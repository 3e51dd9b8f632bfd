// Notices of the clusterctl commands that select, wait for, edit and inspect objects.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(ctl_help_unknown_command, (command, parent),
                "Unknown command '{command}'. Run `{parent} --help` for a list");

}  // namespace clusterd::notice

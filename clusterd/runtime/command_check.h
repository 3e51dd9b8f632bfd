// Predicts whether the cluster would accept a command, so that the web console offers only those.
// It runs authorize() and the command's own handler on a copy of the state, and so has no rules of
// its own.
#pragma once

#include <vector>

#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/model/api/command_forecast.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/principal.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the reply of a read-only copy of the state to a command. It changes nothing, so the code
// is never ReplyCode::done. It skips admission control, whose search is too slow for every page.
//
// If the command would be accepted, the payload is the name of the least role that may send it. If
// the state prevents it, the code is ReplyCode::rejected with the cause. A cause can name any VM,
// so a principal that is limited by labels does not get it. A request that the console does not
// offer is never accepted.
//
// `principal` is null if the reader is unknown. Without `scratch`, each call copies the state.
[[nodiscard]] ControlReply check_command(const ControlRequest& request, const ClusterState& state,
                                         const LocalView& local, ClusterTime now,
                                         const Principal* principal, ScratchState* scratch);

// Like check_command() for each of `requests`, but in the state that the earlier ones produce, and
// with admission control. Subtracts the time of that from `budget`, and skips it once none is left.
[[nodiscard]] std::vector<CommandForecast> forecast_commands(
    const std::vector<ControlRequest>& requests, const ClusterState& state, const LocalView& local,
    ClusterTime now, const Principal* principal, ScratchState* scratch, Duration& budget);

}  // namespace clusterd

// Serves read-only requests from a replica of the cluster state.
#pragma once

#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/read_scope.h"
#include "clusterd/ports/archive.h"
#include "clusterd/runtime/reports.h"
#include "clusterd/runtime/reserve_watch.h"

namespace clusterd {

// Validates a request of RequestKind::state_query and returns its reply, for both clusterctl and
// the HTTP API. The caller must have checked the permission. With an `archive`, a history query
// includes older events and may block on the disk. `scratch` is passed to review().
//
// If the reader's `bindings` are limited by labels, the reply is as if no other VM existed. For a
// command, it is that of check_command().
//
// An outdated node marks every reply (codec/outdated_mark.h). It returns ReplyCode::unavailable for
// a forecast, a check or a review, and for a VM or a task that it does not know.
[[nodiscard]] ControlReply serve_query(const ControlRequest& request, const ClusterState& state,
                                       const LocalView& local, ClusterTime now,
                                       ReserveWatch& reserve, Archive* archive = nullptr,
                                       ScratchState* scratch = nullptr,
                                       const Bindings& bindings = {});
// The same for `reports` that were made for these `bindings`.
[[nodiscard]] ControlReply serve_query(const ControlRequest& request, const Reports& reports,
                                       const Bindings& bindings, ScratchState* scratch);

// Gives a reply the mark of an outdated node, and conceals what its reader may not see.
void finish_reply(const Reports& reports, ControlReply& reply);

}  // namespace clusterd

// Answers: reading requests, answered at once from the local replica.
#pragma once

#include "clusterd/engine/controller.h"
#include "clusterd/model/control.h"
#include "clusterd/ports/archive.h"
#include "clusterd/runtime/reserve_watch.h"

namespace clusterd {

// Validates and answers a request of RequestKind::state_query, for clusterctl and the HTTP API
// alike. The caller has checked the permission. With an `archive` a history goes back further than
// the state's, and asking for it may block for as long as the disk needs.
[[nodiscard]] ControlReply answer(const ControlRequest& request, const ClusterState& state,
                                  const LocalView& local, ClusterTime now, ReserveWatch& reserve,
                                  Archive* archive = nullptr);

// The same for a history in two steps, so that the loop does not wait for the disk: what the state
// knows of it, and the whole answer.
struct RecentHistory {
  GetHistory wanted;
  std::vector<HistoryLine> lines;
  std::uint64_t first = 1;  // event that the state still has
  ClusterTime begins;       // ... and when it was
};
[[nodiscard]] RecentHistory recent_history(const GetHistory& wanted, const ClusterState& state);
[[nodiscard]] ControlReply whole_history(const RecentHistory& recent, Archive* archive);

}  // namespace clusterd

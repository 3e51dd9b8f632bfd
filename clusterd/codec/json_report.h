// Encodes reports as JSON. docs/reference/api.md documents the shapes, and a unit test compares
// them.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/rfc3339.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/history_line.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/vm/health.h"

namespace clusterd {

struct ClusterState;

// Returns the JSON of one of the types that json_report.cc lists. Cannot fail.
template <class Report>
[[nodiscard]] std::string to_json(const Report& report);
[[nodiscard]] HistoryLine history_line(const ClusterState& state, const HistoryEvent& event);
// Returns the matching events of the state, oldest first. Returns wanted.limit() + 1 events if
// there are more matches than requested.
[[nodiscard]] std::vector<HistoryLine> history_lines(const ClusterState& state,
                                                     const GetHistory& wanted);
// Returns {"events": [...], "more": ...} for the matches in the archive (`old`) and in the state.
[[nodiscard]] std::string history_json(const GetHistory& wanted,
                                       const std::vector<HistoryLine>& old,
                                       const std::vector<HistoryLine>& recent);
// Returns {"diagnostics": [...], "elsewhere": [...]}: the diagnostics that the node `here` has
// saved for the VM, and the history events about those on other nodes.
[[nodiscard]] std::string diagnostics_json(const ClusterState& state, const VmId& vm, NodeId here,
                                           const std::vector<SavedDiagnostics>& kept);
// Returns {"failovers": [...]}, oldest first, or only the failover with the given id, if it exists.
// `detection` is the time that Corosync needs to form a new ring, or 0 if unknown.
[[nodiscard]] std::string failovers_json(const ClusterState& state, std::optional<std::uint64_t> id,
                                         Duration detection = Duration(0));

}  // namespace clusterd

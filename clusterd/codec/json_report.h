// Encodes reports as JSON, and reads them back. docs/reference/api.md documents the shapes, and a
// unit test compares them.
#pragma once

#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "clusterd/base/rfc3339.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/failover_report.h"
#include "clusterd/model/api/history_line.h"
#include "clusterd/model/api/review.h"
#include "clusterd/model/vm/health.h"

namespace clusterd {

struct ClusterState;

// An event with the names of its node and its VM, which are empty if it has none.
struct NamedEvent {
  HistoryEvent event;
  std::string node;
  std::string vm;
};

template <class Event = NamedEvent>
struct HistoryPage {
  std::vector<Event> events;
  bool more = false;
};

struct DiagnosticsList {
  std::vector<SavedDiagnostics> kept;
  std::vector<NamedEvent> elsewhere;
};

// Returns the JSON of one of the types that json_report.cc lists. Cannot fail.
template <class Report>
[[nodiscard]] std::string to_json(const Report& report);
// Returns the report that `json` shows, for one of the types that json_report.cc lists. Each notice
// in it is an external_message with the text of the original. Members that the JSON shows only in a
// derived form keep their defaults. Throws nlohmann::json::exception if the JSON has another shape.
template <class Report>
[[nodiscard]] Report read_report(const nlohmann::ordered_json& json);
// Returns the JSON of an alarm as the status lists it, with its severity and its runbook.
[[nodiscard]] std::string alarm_json(const Notice& alarm);
[[nodiscard]] HistoryLine history_line(const ClusterState& state, const HistoryEvent& event);
// Returns an event as one reader sees it, or nullopt if it is hidden.
using EventFilter = std::function<std::optional<HistoryEvent>(const HistoryEvent&)>;
// Returns the matching events of the state, oldest first. Returns wanted.limit() + 1 events if
// there are more matches than requested.
[[nodiscard]] std::vector<HistoryLine> history_lines(const ClusterState& state,
                                                     const GetHistory& wanted,
                                                     const EventFilter& filter = {});
// Returns {"events": [...], "more": ...}.
[[nodiscard]] std::string history_json(const HistoryLines& history);
// Returns {"diagnostics": [...], "elsewhere": [...]}: the diagnostics that the node `here` has
// saved for the VM, and the history events about those on other nodes.
[[nodiscard]] std::string diagnostics_json(const ClusterState& state, const VmId& vm, NodeId here,
                                           const std::vector<SavedDiagnostics>& kept);
// Returns all failovers, oldest first, or only the one with the given id, if it exists. `detection`
// is the time that Corosync needs to form a new ring, or 0 if unknown. If `limit` is set, it edits
// a copy of each record first.
[[nodiscard]] FailoverList report_failovers(const ClusterState& state,
                                            std::optional<std::uint64_t> id,
                                            Duration detection = Duration(0),
                                            const std::function<void(FailoverRecord&)>& limit = {});

}  // namespace clusterd

// Views convert typed reports into the variables of the templates. Their cost follows what a page
// shows: they may count or sort all VMs, but make variables only for those that are shown.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/units.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/api/vm_filter.h"
#include "clusterd/ports/report_reader.h"

namespace clusterd::web {

// The variables of a template. Null, false, "" and an empty array skip a section.
using Json = nlohmann::json;

// Returns the value of the variable `key`, or an empty string if it is null.
[[nodiscard]] inline std::string text_at(const Json& view, const char* key) {
  return view.at(key).is_null() ? "" : view.at(key).get<std::string>();
}

// A template prints the `message` of a notice, and puts its `code` in a `data-code` attribute.
[[nodiscard]] Json notice_view(const Notice& notice);
[[nodiscard]] Json notice_view(const std::optional<Notice>& notice);  // null for nullopt
[[nodiscard]] Json notices_view(const std::vector<Notice>& notices);

// Returns a list of VM names with a label, for assets/names.html, which collapses a long list.
// Of a very long list, only the first names are kept.
[[nodiscard]] Json vm_group(const std::string& label, const std::vector<std::string>& names);

// Returns the VM or the node of that name, or nullptr.
[[nodiscard]] const VmReport* find_vm(const StatusReport& status, const std::string& name);
[[nodiscard]] const NodeReport* find_node(const StatusReport& status, const std::string& name);
// Returns a label such as "running" or "running, booting".
[[nodiscard]] std::string vm_label(VmStatus state, Health health);

struct VmOrder {
  std::string column;  // the worst state comes first if this names no column
  bool descending = false;
  std::size_t page = 1;  // a page that does not exist selects the nearest one
};

// Returns the worst condition and, `with_alarms`, all alarms.
[[nodiscard]] Json summary_view(const StatusReport& status, bool with_alarms);
[[nodiscard]] Json operations_view(const StatusReport& status);
[[nodiscard]] Json nodes_view(const StatusReport& status);
// Returns the VMs that are on no node.
[[nodiscard]] Json unassigned_view(const StatusReport& status);
// Returns at most `limit` groups of the VMs that have a problem but no alarm, or null for none.
[[nodiscard]] Json problems_view(const StatusReport& status, std::size_t limit);
// Returns the number of VMs in each state and the filter's form.
[[nodiscard]] Json filter_view(const StatusReport& status, const VmFilter& filter);
// Returns one page of the VMs that match the filter and, unless that is null, are among `names`.
[[nodiscard]] Json vm_table_view(const StatusReport& status, const VmFilter& filter,
                                 const std::set<std::string>* names, const VmOrder& order);
[[nodiscard]] Json vm_view(const StatusReport& status, const VmDetails& vm);
// These return null if there is no such node, or if the VM has no backup policy or no replica.
[[nodiscard]] Json node_view(const StatusReport& status, const std::string& name);
[[nodiscard]] Json vm_backup_view(const StatusReport& status, const std::string& name);
[[nodiscard]] Json vm_replica_view(const StatusReport& status, const std::string& name);
// These return null without a violated rule, a reserve, a repository or another site.
[[nodiscard]] Json violations_view(const StatusReport& status);
[[nodiscard]] Json reserve_view(const std::optional<ReserveReport>& reserve);
[[nodiscard]] Json backups_view(const StatusReport& status);
[[nodiscard]] Json disaster_recovery_view(const StatusReport& status);
// Returns all mirrors or those of one VM, the worst first, or null if there are none.
[[nodiscard]] Json mirrors_view(const StatusReport& status, const std::string& vm = "");

// These return null if there is no task or no storage.
[[nodiscard]] Json tasks_view(const TaskListReport& list);
[[nodiscard]] Json storage_view(const StorageReport& storage);
[[nodiscard]] Json task_view(const TaskReport& task);  // one of the `rows` of tasks_view()
// Returns the overview's summary of the other pages.
[[nodiscard]] Json glance_view(const StatusReport& status, const StorageReport& storage);
// Returns an array, newest first.
[[nodiscard]] Json snapshots_view(const StatusReport& status, const SnapshotListReport& list);

// Returns at most `limit` of the latest failovers. In their timeline charts, a phase that is still
// in progress ends at `now`.
[[nodiscard]] Json failovers_view(const FailoverList& list, ClusterTime now, std::size_t limit);
// A rejection becomes the headline.
[[nodiscard]] Json forecast_view(const Found<ForecastReport>& forecast);
// Returns at most `limit` of the events, newest first. Those about the protocol are omitted without
// `internal`.
[[nodiscard]] Json events_view(const std::vector<HistoryLine>& lines, std::size_t limit,
                               bool internal);

}  // namespace clusterd::web

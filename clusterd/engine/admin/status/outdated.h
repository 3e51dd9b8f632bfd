// Decides whether a node knows the current state of the cluster, and what it may report otherwise.
//
// An outdated node reports records, such as declarations and finished jobs, as it has last known
// them. It reports no conclusion about the present: a state is `unknown`, and there is no forecast
// and no alarm about the cluster.
#pragma once

#include <optional>
#include <string_view>

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether no other node can have a newer state. A quorum device can withdraw its vote
// without a new view, so a synced member may lack quorum.
[[nodiscard]] inline bool is_current(const LocalView& local) {
  return local.active && local.quorate;
}

// Returns the view from which reports are built, in which only a current node is `active`.
[[nodiscard]] inline LocalView as_reported(LocalView local) {
  local.active = is_current(local);
  return local;
}

// Returns notice::outdated with its cause. Returns nullopt if the node is current, or if no cluster
// has been created yet.
[[nodiscard]] std::optional<Notice> outdated_notice(const ClusterState& state,
                                                    const LocalView& local);

// Returns the reason for the state `unknown` of an object whose last known state is named `last`.
[[nodiscard]] Notice last_known_reason(const LocalView& local, std::string_view last);

// Removes the conclusions about the cluster, its backups and its sites from the report of an
// outdated node. The alarms about this daemon remain, and those about VMs that may run twice.
void withhold_conclusions(const LocalView& local, StatusReport& report);
// Removes what the report of one VM concludes.
void withhold_conclusions(VmReport& vm);
// Removes where the VM could run, and all reasons except those that name the report as outdated.
void withhold_conclusions(const LocalView& local, ExplainReport& report);

}  // namespace clusterd

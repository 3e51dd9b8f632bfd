// Decides which jobs begin, and on which nodes.
//
// Restores come first, then the requests of operators in their order, and then the scheduled jobs,
// the most overdue one first. A job that has failed counts as due from the end of its backoff, so
// it cannot starve the others.
#pragma once

#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

struct BackupPlan {
  std::vector<StartBackupJob> intents;
  std::optional<ClusterTime> next;  // when the plan changes even if the state does not
  std::map<OpId, Notice> waiting;   // why requested jobs do not begin
  std::vector<std::pair<BackupTask, Notice>> delayed;  // the same for scheduled jobs that are due
};

// Returns at once if no repository is declared. Cannot fail.
[[nodiscard]] BackupPlan plan_backups(const ClusterState& state, ClusterTime now);

// Returns why a requested job does not begin, or nullopt if it does or is not waiting.
[[nodiscard]] std::optional<Notice> why_waiting(const ClusterState& state, const OpId& job);

}  // namespace clusterd

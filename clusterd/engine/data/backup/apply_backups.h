// The handlers of the log entries about backup jobs.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/config/check.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const BackupCommandEntry& body);
std::optional<Notice> on(ApplyContext& entry, const StartBackupJob& body);
std::optional<Notice> on(ApplyContext& entry, const ReportBackupJob& body);
std::optional<Notice> on(ApplyContext& entry, const EndBackupJob& body);
std::optional<Notice> on(ApplyContext& entry, const ReportThawed& body);
std::optional<Notice> on(ApplyContext& entry, const ReportRepositories& body);

// Draws the consequences of any entry for the open jobs and the freeze intents, so that no other
// handler has to know about them (D7). Call it after each entry. Takes O(jobs + intents).
void settle_backups(ClusterState& state);

// Returns an error for each repository that `next` deletes or moves while a job needs it.
[[nodiscard]] std::vector<Finding> check_repositories_in_use(const ClusterState& state,
                                                             const Configuration& next);

}  // namespace clusterd

// Translates the requests of operators into log entries, and the state of a job into replies.
#pragma once

#include <cstdint>
#include <optional>
#include <variant>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Return the entry for a request, or the reason to reject it.
[[nodiscard]] std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                                 const BackupCommand& request);
[[nodiscard]] std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                                 const CancelBackup& request);

// Returns the id of the open job that the command has created, or a zero id.
[[nodiscard]] OpId job_of_command(const ClusterState& state, std::uint64_t command);

// Returns the final reply to the command that has created the job, or nullopt if the client waits
// `until_end` and the job is still open.
[[nodiscard]] std::optional<ControlReply> job_reply(const ClusterState& state, const OpId& job,
                                                    bool until_end);
// Returns the progress of an open job, or why it waits.
[[nodiscard]] Notice job_progress(const ClusterState& state, const OpId& job);

}  // namespace clusterd

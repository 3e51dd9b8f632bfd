// Runs the mover for a job, and turns its failures into results.
#pragma once

#include <string>

#include "clusterd/model/data/backup.h"
#include "resource-agents/backup/job_context.h"
#include "resource-agents/backup/protocol/mover_process.h"

namespace clusterd::backup {

// Returns options that report the mover's progress, and pass it the job's lock as its
// descriptor 3. Append other descriptors.
[[nodiscard]] mover::MoverOptions mover_options(const JobContext& context);

// These sanitize and shorten the message.
[[nodiscard]] BackupResult failed_job(BackupError error, const std::string& message);
[[nodiscard]] BackupResult failed_job(const mover::Failure& failure);

}  // namespace clusterd::backup

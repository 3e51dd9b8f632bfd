// Runs the mover for a job, and translates its manifests and its failures.
#pragma once

#include <string>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/model/data/backup.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Returns options that report the mover's progress, and pass it the job's lock as its
// descriptor 3. Append other descriptors.
[[nodiscard]] mover::MoverOptions mover_options(const block::JobContext& context);

// Returns the key of Manifest::files for this kind of firmware file.
[[nodiscard]] const char* firmware_file_name(FirmwareKind kind);
// Returns the firmware files that the point has.
[[nodiscard]] block::FirmwareContents firmware_of(const mover::Manifest& manifest);

// These sanitize and shorten the message.
[[nodiscard]] BackupResult failed_job(BackupError error, const std::string& message);
[[nodiscard]] BackupResult failed_job(const mover::Failure& failure);

}  // namespace clusterd::backup

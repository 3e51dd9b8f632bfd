#include "resource-agents/backup/mover_job.h"

#include "clusterd/base/text.h"
#include "resource-agents/backup/protocol/from_model.h"

namespace clusterd::backup {

mover::MoverOptions mover_options(const JobContext& context) {
  mover::MoverOptions options;
  options.program = context.options.mover;
  if (context.lock_fd >= 0) options.descriptors.push_back(context.lock_fd);
  options.on_progress = [&context](const mover::Progress& progress) {
    context.progress(progress.done, progress.total);
  };
  return options;
}

BackupResult failed_job(BackupError error, const std::string& message) {
  BackupResult result;
  result.error = error;
  result.detail = sanitize_line(message, kBackupDetailLimit);
  return result;
}

BackupResult failed_job(const mover::Failure& failure) {
  return mover::failed_result(failure);
}

}  // namespace clusterd::backup

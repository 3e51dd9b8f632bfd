#include "clusterd/backup/mover_job.h"

#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/base/text.h"

namespace clusterd::backup {

mover::MoverOptions mover_options(const block::JobContext& context) {
  mover::MoverOptions options;
  if (context.lock_fd >= 0) options.descriptors.push_back(context.lock_fd);
  options.on_progress = [&context](const mover::Progress& progress) {
    context.progress(progress.done, progress.total);
  };
  return options;
}

const char* firmware_file_name(FirmwareKind kind) {
  return kind == FirmwareKind::uefi ? mover::kNvramFile : mover::kTpmFile;
}

block::FirmwareContents firmware_of(const mover::Manifest& manifest) {
  block::FirmwareContents contents;
  for (const FirmwareKind kind : {FirmwareKind::uefi, FirmwareKind::tpm2, FirmwareKind::tpm1}) {
    const auto file = manifest.files.find(firmware_file_name(kind));
    if (file != manifest.files.end()) contents[kind] = file->second;
  }
  return contents;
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

// Backups: runs the jobs of backups and restores on this node. No call blocks; results arrive as
// events.
#pragma once

#include <variant>

#include "clusterd/model/data/backup.h"

namespace clusterd {

using BackupEvent = std::variant<BackupJobProgressed, DisksRead, GuestThawed, BackupJobEnded,
                                 BackupsCleanedUp, RepositoryChecked>;

class Backups {
 public:
  virtual ~Backups() = default;

  // Posts exactly one BackupJobEnded, as the last event of the job. The caller requests jobs only
  // after BackupsCleanedUp.
  virtual void run(const RunBackupJob& request) = 0;
  // Kills the job's mover, ends its capture and tries once to thaw its guest. A start, a stop or a
  // migration waits for the BackupJobEnded (D7), so none of this may wait for the repository.
  virtual void cancel(const CancelBackupJob& request) = 0;
  virtual void seal(const SealPoint& request) = 0;
  // Posts exactly one GuestThawed, which the caller awaits before its next request for that VM.
  virtual void thaw(const ThawGuest& request) = 0;
  // Posts exactly one BackupsCleanedUp.
  virtual void clean_up(const CleanUpBackups& request) = 0;
  // Waits for the end of the VM's capture. Posts nothing, and logs a failure.
  virtual void remove_bitmaps(const RemoveBitmaps& request) = 0;
  // Posts exactly one RepositoryChecked, even if the repository hangs.
  virtual void check(const CheckRepository& request) = 0;
};

}  // namespace clusterd

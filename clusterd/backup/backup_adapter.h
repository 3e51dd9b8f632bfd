// BackupAdapter implements the Backups port. Each request runs on a thread of its own, with its own
// connection to libvirt. The engine's slots bound their number.
#pragma once

#include <memory>

#include "clusterd/ports/backups.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::backup {

class BackupAdapter final : public Backups {
 public:
  // Replication shares `runner`, so that one cleanup covers both. `sink` must outlive the adapter.
  BackupAdapter(std::shared_ptr<block::JobRunner> runner, Sink<BackupEvent>& sink);
  // Cancels all jobs, and waits a few seconds until they have ended their captures and thawed their
  // guests. A thread that takes longer is abandoned, and posts nothing.
  ~BackupAdapter() override;
  BackupAdapter(const BackupAdapter&) = delete;
  BackupAdapter& operator=(const BackupAdapter&) = delete;

  // Begins to clean up after an earlier daemon. This does not wait for clean_up(), which needs
  // quorum, because nothing watches the scratch space of an abandoned capture (D4). Call it once,
  // when no other daemon can be running. Fails if no thread can be started.
  [[nodiscard]] Status start();

  void run(const RunBackupJob& request) override;
  void cancel(const CancelBackupJob& request) override;
  void seal(const SealPoint& request) override;
  void thaw(const ThawGuest& request) override;
  void clean_up(const CleanUpBackups& request) override;
  void remove_bitmaps(const RemoveBitmaps& request) override;
  void check(const CheckRepository& request) override;

 private:
  class Shared;
  std::shared_ptr<block::JobRunner> runner_;
  std::shared_ptr<Shared> shared_;
};

}  // namespace clusterd::backup

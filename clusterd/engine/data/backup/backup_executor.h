// BackupExecutor runs the jobs that the log assigns to this node, and reports their results.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/data/backup/guest_thawer.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// The longest time for which a VM operation waits for the end of a capture (D7).
inline constexpr Duration kCaptureReleaseTimeout{5000};
// A job that cannot begin, or does not end after its cancellation, gives up its slots after this
// time.
inline constexpr Duration kStuckJobTimeout{60000};

class BackupExecutor {
 public:
  void on(StepContext& context, const BackupJobProgressed& event);
  void on(StepContext& context, const DisksRead& event);
  void on(StepContext& context, const BackupJobEnded& event);
  void on(StepContext&, const BackupsCleanedUp&) { cleaned_up_ = true; }
  void on(StepContext& context, const GuestThawed& event) { thawer_.on(context, event); }

  // Begins, cancels and reports jobs. `fenced` means that this boot was confirmed dead (R21). Call
  // it before VM operations are dispatched. Also removes unused bitmaps. Takes O(open jobs), and
  // after a log entry O(VMs that may have such bitmaps). A restore waits briefly while
  // `is_unmarked` returns true for its VM, so that the use records of its disks are written first
  // (V19).
  using VmTest = std::function<bool(const VmId&)>;
  void reconcile(StepContext& context, bool fenced, const VmTest& is_unmarked = {});

  // Returns whether a start, a stop or a migration must not begin yet, because a capture of the VM
  // is being ended. If so, it requests a step for the end of the wait.
  [[nodiscard]] bool delays(StepContext& context, const VmId& vm, VmOpKind kind) const;

  // Returns whether a job is being cancelled or a guest thawed. A daemon that stops waits for that.
  [[nodiscard]] bool is_releasing() const;

  CLUSTERD_FIELDS(s.jobs_, s.thawer_, s.cleanup_since_, s.cleaned_up_, s.removed_, s.removed_at_);

 private:
  // A job that this daemon has begun or declined.
  struct LocalJob {
    BackupTask task;
    Instant since;
    bool running = false;  // the port has not posted BackupJobEnded yet
    bool freezes = false;
    bool disks_read = false;
    bool sealing = false;
    std::optional<BackupError> cancelled = {};
    Instant cancelled_at = {};
    BackupProgress progress = {};
    Instant next_report = {};
    std::optional<EndBackupJob> end = {};  // is proposed until the log has closed the job
    bool writes = false;                   // BackupJob::writes_disks()

    CLUSTERD_FIELDS(s.task, s.since, s.running, s.freezes, s.disks_read, s.sealing, s.cancelled,
                    s.cancelled_at, s.progress, s.next_report, s.end, s.writes);
  };

  void try_begin(StepContext& context, const OpId& id, const BackupJob& job);
  void try_begin_writer(StepContext& context, const OpId& id, const BackupJob& job);
  void run(StepContext& context, const BackupJob& job, RunBackupJob request);
  void decline(StepContext& context, const OpId& id, const BackupJob& job, BackupError error,
               std::optional<Notice> reason = std::nullopt);
  void supervise(StepContext& context, const OpId& id, LocalJob& local, bool fenced);
  void remove_unused_bitmaps(StepContext& context);
  // Returns whether the port still runs a job that conflicts with the task.
  [[nodiscard]] bool has_predecessor(const BackupTask& task) const;
  [[nodiscard]] bool may_freeze(const StepContext& context, const VmId& vm) const;

  std::map<OpId, LocalJob> jobs_;
  GuestThawer thawer_;
  std::optional<Instant> cleanup_since_;
  bool cleaned_up_ = false;
  std::set<RemoveBitmaps> removed_;  // the requests for the VMs that ran here at `removed_at_`
  Position removed_at_;
};

}  // namespace clusterd

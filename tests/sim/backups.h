// Simulates the Backups port of one host: captures, freezes, movers, restores and snapshots. The
// ground truth is in SimBackupWorld. The rules for bitmaps and for the disks of a point are those
// of the real adapter (model/data/capture_plan.h, model/data/point_disks.h).
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "clusterd/ports/backups.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimBackups final : public Backups {
 public:
  using Post = std::function<void(Event)>;
  SimBackups(SimEnv& env, SimHost& host, SimHypervisor& libvirt, DispatchObserver& observer)
      : env_(env), world_(env.world.backups), host_(host), libvirt_(libvirt), observer_(observer) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] Backups* connect(Post post);
  // Kills the movers. Captures stay open, and guests stay frozen.
  void disconnect();
  void power_cut();

  void run(const RunBackupJob& request) override;
  void cancel(const CancelBackupJob& request) override;
  void seal(const SealPoint& request) override;
  void thaw(const ThawGuest& request) override;
  void clean_up(const CleanUpBackups& request) override;
  void remove_bitmaps(const RemoveBitmaps& request) override;
  void check(const CheckRepository& request) override;

 private:
  using Serial = std::uint64_t;  // a key of SimBackupWorld::jobs
  using Step = void (SimBackups::*)(Serial, SimJob&);

  // ---- all jobs ----
  // Runs the step after the delay, unless the job has been ended or its mover killed by then.
  void next(Serial serial, SimTime delay, Step step);
  // Runs the action after the delay, unless the daemon has ended by then.
  void in_daemon(SimTime delay, std::function<void()> action);
  [[nodiscard]] SimTime moment();
  [[nodiscard]] std::optional<Serial> find(OpId job) const;
  // Returns whether the job can use its repositories now. If not, it fails or repeats `step`.
  bool reaches_repository(Serial serial, SimJob& job, Step step);
  // The same for its disks, which may be mirrors.
  bool reaches_disks(Serial serial, SimJob& job, Step step);
  void advance(SimJob& job);
  void kill_mover(Serial serial, SimJob& job);
  void end(Serial serial, std::optional<BackupError> error);
  void work_in_repository(Serial serial, SimJob& job);
  [[nodiscard]] std::optional<BackupError> change_repository(SimJob& job);

  // ---- backups (backup_capture.cc) ----
  [[nodiscard]] SimDomain* guest(VmId vm);
  void let_guest_write(VmId vm);
  void choose_disks(SimJob& job, const RunningDevices& devices);
  void add_bitmap(Serial serial, SimJob& job);
  void freeze(Serial serial, SimJob& job);
  void begin_capture(Serial serial, SimJob& job);
  void keep_thawing(Serial serial, SimJob& job);
  void choose_parent(Serial serial, SimJob& job);
  static void choose_blocks(SimJob& job, SimJobDisk& disk, const SimPoint& parent);
  void read_block(Serial serial, SimJob& job);
  void store_point(Serial serial, SimJob& job);
  void end_capture(VmId vm, const SimCapture& capture, bool sealed);
  bool try_thaw(VmId vm);
  void report_thawed(SimJob& job);

  // ---- restores (backup_restore.cc) ----
  void begin_restore(Serial serial, SimJob& job);
  [[nodiscard]] bool may_write_disks(const SimJob& job);
  // Destroys the guest, and gives up the content of the disks.
  void take_disks(SimJob& job);
  void resume_restore(Serial serial, SimJob& job);
  void write_block(Serial serial, SimJob& job);
  void finish_restore(SimJob& job);
  void expect_restored_disks(const SimJob& job);

  // ---- snapshots (disk_snapshots.cc) ----
  void begin_snapshot_job(Serial serial, SimJob& job);
  void change_snapshots(Serial serial, SimJob& job);
  void begin_revert(Serial serial, SimJob& job);
  void revert_disks(Serial serial, SimJob& job);
  void expect_reverted_disks(const SimJob& job);

  SimEnv& env_;
  SimBackupWorld& world_;
  SimHost& host_;
  SimHypervisor& libvirt_;
  DispatchObserver& observer_;
  Post post_;
  std::uint64_t session_ = 0;
};

}  // namespace clusterd::sim

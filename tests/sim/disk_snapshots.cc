// The part of SimBackups that creates and deletes snapshots, and reverts to them (V14), and the
// checker of their records.
#include <fmt/core.h>

#include <algorithm>

#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "tests/sim/backups.h"
#include "tests/sim/checkers.h"
#include "tests/sim/devices.h"
#include "tests/sim/site.h"

namespace clusterd::sim {
namespace {

// Returns the disks that a job changes in its current step. It takes them one by one.
std::vector<std::string> disks_of_step(const SimJob& job) {
  std::vector<std::string> sources;
  for (std::size_t index = job.next_block; index < job.disks.size(); index += kSimBlocks) {
    sources.push_back(job.disks[index].source);
  }
  return sources;
}

// Returns how the images differ from the record of a snapshot, or an empty string.
std::string snapshot_defect(SimBackupWorld& world, const DiskSnapshot& snapshot) {
  const std::string tag = snapshot.tag();
  if (!world.instants.contains(tag)) return "was never taken";
  for (const auto& [target, data] : world.instants.at(tag)) {
    if (!snapshot.disks.contains(target)) return "omits the disk " + target;
    const std::string& source = snapshot.disks.at(target).source;
    const auto& stored = world.image(source).snapshots;
    if (!stored.contains(tag)) return "is missing from " + source;
    if (stored.at(tag).partial) return "was taken from the partly written " + source;
    if (stored.at(tag).data.content != data.content) return "has another instant on " + source;
  }
  return "";
}

}  // namespace

// ---- Creation and deletion ---------------------------------------------------------------------

void SimBackups::begin_snapshot_job(Serial serial, SimJob& job) {
  const RunBackupJob& request = job.request;
  const SimDomain* domain = guest(request.vm.id);
  if (!libvirt_.available() || request.active != (domain != nullptr)) {
    return end(serial, BackupError::disk_failed);
  }
  job.process = request.active ? domain->process : 0;
  job.devices = request.active ? domain->devices : devices_of(request.vm.xml, request.vm.changes);
  for (const auto& [target, source] : disks_of(job.devices)) {
    if (!world_.raw.contains(request.vm.id) && !source.starts_with("/dev/")) {
      job.disks.push_back({target, source});
    } else if (request.kind == BackupJobKind::snapshot) {
      return end(serial, BackupError::disk_failed);
    }
  }
  next(serial, moment(), job.owes_thaw ? &SimBackups::freeze : &SimBackups::change_snapshots);
}

void SimBackups::change_snapshots(Serial serial, SimJob& job) {
  const RunBackupJob& request = job.request;
  const VmId vm = request.vm.id;
  const SimDomain* domain = guest(vm);
  const bool is_same_guest = libvirt_.available() && domain != nullptr &&
                             domain->process == job.process &&
                             disks_of(domain->devices) == disks_of(job.devices);
  if ((request.active && !is_same_guest) || world_.prng.chance(world_.faults.mover_dies)) {
    return end(serial, BackupError::disk_failed);
  }
  let_guest_write(vm);
  job.result.untouched = false;
  if (!request.active) observer_.on_restore_write(host_, job);
  const std::string tag = request.snapshot->tag();
  const auto store = [&](const std::string& source) {
    SimDisk& disk = world_.image(source);
    disk.snapshots[tag] = {disk.data, disk.partial};
  };
  const bool creates = request.kind == BackupJobKind::snapshot;
  if (creates && job.next_block == 0) {
    world_.instants[tag] = world_.read(job.devices, request.active && domain->on_overlay);
    // QEMU takes all disks in one transaction.
    for (const SimJobDisk& disk : job.disks) {
      if (request.active) store(disk.source);
    }
    keep_thawing(serial, job);
  }
  for (const std::string& source : disks_of_step(job)) {
    if (!creates) world_.image(source).snapshots.erase(tag);
    if (creates && !request.active) store(source);
  }
  if (++job.next_block < kSimBlocks) {
    return next(serial, job.block_time, &SimBackups::change_snapshots);
  }
  for (const SimJobDisk& disk : job.disks) {
    job.result.snapshot_disks[disk.target] = {disk.source, world_.image(disk.source).data.size};
  }
  end(serial, std::nullopt);
}

// ---- Reverts -----------------------------------------------------------------------------------

void SimBackups::begin_revert(Serial serial, SimJob& job) {
  const RunBackupJob& request = job.request;
  const VmId vm = request.vm.id;
  const auto has_tag = [&](const SimJobDisk& disk) {
    return world_.image(disk.source).snapshots.contains(request.snapshot->tag());
  };
  if (!may_write_disks(job) || !std::ranges::all_of(job.disks, has_tag)) {
    return end(serial, BackupError::disk_failed);
  }
  const bool had_guest = guest(vm) != nullptr;
  take_disks(job);
  for (const SimJobDisk& destination : job.disks) {
    SimDisk& disk = world_.image(destination.source);
    disk = {.data = disk.data, .partial = true, .snapshots = disk.snapshots};
  }
  const auto install = [&](const FirmwareFiles& files) {
    if (!files.contains(FirmwareKind::uefi) || files.at(FirmwareKind::uefi).content.empty()) return;
    host_.firmware[vm] = {std::stoull(files.at(FirmwareKind::uefi).content), env_.queue.now()};
  };
  if (!had_guest) install(request.restore->firmware);
  if (!request.restore->order.keep_firmware) install(request.snapshot->firmware);
  next(serial, job.block_time, &SimBackups::revert_disks);
}

void SimBackups::revert_disks(Serial serial, SimJob& job) {
  if (world_.prng.chance(world_.faults.mover_dies)) return end(serial, BackupError::disk_failed);
  const RunBackupJob& request = job.request;
  const VmId vm = request.vm.id;
  const std::string tag = request.snapshot->tag();
  let_guest_write(vm);
  observer_.on_restore_write(host_, job);
  if (env_.site != nullptr) env_.site->restore(host_.id, vm, job.disks.front().source);
  for (const std::string& source : disks_of_step(job)) {
    SimDisk& disk = world_.image(source);
    if (!disk.snapshots.contains(tag)) return end(serial, BackupError::disk_failed);
    disk.data.copy_from(disk.snapshots.at(tag).data);
  }
  if (++job.next_block < kSimBlocks) return next(serial, job.block_time, &SimBackups::revert_disks);
  finish_restore(job);
  expect_reverted_disks(job);
  end(serial, std::nullopt);
}

// The promise does not depend on the disks that the order names. A later disk keeps its content.
void SimBackups::expect_reverted_disks(const SimJob& job) {
  const BackupSubject& vm = job.request.vm;
  const DiskSnapshot& snapshot = *job.request.snapshot;
  SimExpectedDisks expected{
      "the snapshot " + snapshot.name, {}, {digest_of(vm.xml)}, vm.changes, SimRecovery::revert};
  for (const auto& [target, source] : disks_of(devices_of(vm.xml, vm.changes))) {
    std::optional<SimDiskData>& data = expected.disks[target];
    for (const auto& [then, saved] : snapshot.disks) {
      if (saved.source == source) data = world_.instants.at(snapshot.tag()).at(then);
    }
  }
  world_.expected[vm.id] = std::move(expected);
}

// ---- The checker -------------------------------------------------------------------------------

// The cluster learns that a restore or a replica has replaced the images only when that has ended.
void Checkers::check_ready_snapshots(NodeId node) {
  const DaemonView view = view_of_(node);
  if (!view.known || view.state->untrusted_since != ClusterTime{}) return;  // R10
  const ClusterState& state = *view.state;
  for (const auto& [id, snapshots] : state.backups.snapshots) {
    if (state.vms.at(id).restraints.plan != PlanGate::open) continue;
    for (const SnapshotReport& report : report_snapshots(state, id).snapshots) {
      const auto is_written = [&](const auto& disk) {
        return is_partial(state, disk.second.source);
      };
      const DiskSnapshot& snapshot = report.snapshot;
      if (report.state != SnapshotStatus::ready) continue;
      if (std::ranges::any_of(snapshot.disks, is_written)) continue;
      const std::string defect = snapshot_defect(env_.world.backups, snapshot);
      if (defect.empty()) continue;
      fail("V14", fmt::format("the ready snapshot {} of {} {}", snapshot.name, report.vm, defect));
    }
  }
}

}  // namespace clusterd::sim

// The part of SimBackups that restores disks, directly or through overlays.
#include <algorithm>

#include "tests/sim/backups.h"
#include "tests/sim/devices.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

bool SimBackups::may_write_disks(const SimJob& job) {
  const RestoreOrder& order = job.request.restore->order;
  const VmId vm = job.request.vm.id;
  const SimDiskSources own = disks_of(devices_of(job.request.vm.xml, job.request.vm.changes));
  const bool may_write = std::ranges::all_of(order.disks, [&](const auto& disk) {
    const auto& [target, destination] = disk;
    return own.contains(target) && own.at(target) == destination.source &&
           (destination.overwrite || !world_.disks.contains(destination.source));
  });
  // The operator removes the record of a departure once the outside copy has stopped.
  const auto outside = env_.world.outside.find(vm);
  const bool runs_outside = outside != env_.world.outside.end() && outside->second.running;
  const bool departs =
      host_.migrating_out.contains(vm) || (host_.departed.contains(vm) && runs_outside);
  return libvirt_.available() && !departs && may_write;
}

void SimBackups::take_disks(SimJob& job) {
  const VmId vm = job.request.vm.id;
  job.result.untouched = false;
  libvirt_.manual_destroy(vm);
  observer_.on_restore_begins(host_, job);
  if (env_.site != nullptr) {
    env_.site->restore(host_.id, vm, job.disks.front().source);
    env_.site->disk(vm).outdated_overlay = false;
  }
  world_.expected.erase(vm);
  env_.world.firmware_promises.erase(vm);
}

void SimBackups::begin_restore(Serial serial, SimJob& job) {
  if (!reaches_repository(serial, job, &SimBackups::begin_restore)) return;
  if (!reaches_disks(serial, job, &SimBackups::begin_restore)) return;
  const RestoreOrder& order = job.request.restore->order;
  const VmId vm = job.request.vm.id;
  const SimPoint* point = world_.repositories[order.repository].find(order.origin, order.point);
  const auto is_stored = [&](const SimJobDisk& disk) {
    return point->stored.contains(disk.target);
  };
  if (point == nullptr || !std::ranges::all_of(job.disks, is_stored)) {
    return end(serial, BackupError::point_not_found);
  }
  if (!may_write_disks(job)) return end(serial, BackupError::disk_failed);
  job.point = *point;
  job.result.point = point->id;
  take_disks(job);
  for (const SimJobDisk& destination : job.disks) {
    const SimDiskData& stored = job.point.stored.at(destination.target);
    SimDisk& disk = world_.image(destination.source);
    disk = {.data = disk.data, .partial = true};
    disk.data.copy_from({disk.data.content, stored.size, stored.origins});
    if (!order.instant) continue;
    disk.overlay = stored.content;
    disk.overlay_host = host_.id;
  }
  host_.firmware[vm] = {job.point.firmware, env_.queue.now()};
  if (!order.instant) return next(serial, job.block_time, &SimBackups::write_block);
  expect_restored_disks(job);
  end(serial, std::nullopt);
}

void SimBackups::resume_restore(Serial serial, SimJob& job) {
  if (!libvirt_.available()) return end(serial, BackupError::disk_failed);
  if (env_.site != nullptr) env_.site->check_merge(host_.id, job.request.vm.id);
  std::erase_if(job.disks,
                [&](const SimJobDisk& one) { return !world_.image(one.source).partial; });
  if (job.disks.empty()) return end(serial, std::nullopt);
  const bool local = world_.raw.contains(job.request.vm.id);
  for (const SimJobDisk& destination : job.disks) {
    const SimDisk& disk = world_.image(destination.source);
    if (!disk.overlay || (local && disk.overlay_host != host_.id)) {
      return end(serial, BackupError::disk_failed);
    }
  }
  job.result.untouched = false;
  next(serial, job.block_time, &SimBackups::write_block);
}

// A merge needs no point here, because an overlay has the whole content.
void SimBackups::write_block(Serial serial, SimJob& job) {
  if (!reaches_repository(serial, job, &SimBackups::write_block)) return;
  if (!reaches_disks(serial, job, &SimBackups::write_block)) return;
  const VmId vm = job.request.vm.id;
  let_guest_write(vm);
  observer_.on_restore_write(host_, job);
  if (env_.site != nullptr) env_.site->restore(host_.id, vm, job.disks.front().source);
  for (const SimJobDisk& disk : job.disks) {
    world_.image(disk.source).data.content.at(job.next_block) =
        job.point.stored[disk.target].content.at(job.next_block);
    ++job.result.bytes_written;
  }
  advance(job);
  if (job.next_block < kSimBlocks) return next(serial, job.block_time, &SimBackups::write_block);
  finish_restore(job);
  end(serial, std::nullopt);
}

void SimBackups::finish_restore(SimJob& job) {
  for (const SimJobDisk& destination : job.disks) {
    SimDisk& disk = world_.image(destination.source);
    if (disk.overlay) disk.data.content = *disk.overlay;
    disk.overlay.reset();
    disk.partial = false;
    disk.restored = disk.data.content;
  }
  if (SimDomain* domain = guest(job.request.vm.id)) domain->on_overlay = false;
  if (!job.request.restore->resume) expect_restored_disks(job);
}

void SimBackups::expect_restored_disks(const SimJob& job) {
  const BackupSubject& vm = job.request.vm;
  for (const auto& [order, expected] : world_.restores_planned[vm.id]) {
    if (order == job.request.restore->order && expected.changes == vm.changes &&
        expected.declared.contains(digest_of(vm.xml))) {
      world_.expected[vm.id] = expected;
    }
  }
}

}  // namespace clusterd::sim

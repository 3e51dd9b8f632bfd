// The part of SimBackups that restores a disk, directly or through an overlay.
#include "tests/sim/backups.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

void SimBackups::begin_restore(Serial serial, SimJob& job) {
  if (!reaches_repository(serial, job, &SimBackups::begin_restore)) return;
  if (!reaches_disk(serial, job, &SimBackups::begin_restore)) return;
  const RestoreOrder& order = job.request.restore->order;
  const VmId vm = job.request.vm.id;
  const SimPoint* point = world_.repositories[order.repository].find(order.origin, order.point);
  if (point == nullptr) return end(serial, BackupError::point_not_found);
  const RestoreDestination& destination = order.disks.at("vda");
  // The operator removes the record of a departure once the outside copy has stopped.
  const auto outside = env_.world.outside.find(vm);
  const bool runs_outside = outside != env_.world.outside.end() && outside->second.running;
  const bool departs =
      host_.migrating_out.contains(vm) || (host_.departed.contains(vm) && runs_outside);
  if (!libvirt_.available() || departs || destination.source != job.disk ||
      (!destination.overwrite && world_.disks.contains(job.disk))) {
    return end(serial, BackupError::disk_failed);
  }
  job.point = *point;
  job.result.point = point->id;
  job.result.untouched = false;
  libvirt_.manual_destroy(vm);
  observer_.on_restore_begins(host_, job);
  if (env_.site != nullptr) {
    env_.site->restore(host_.id, vm, job.disk);
    env_.site->disk(vm).outdated_overlay = false;
  }
  SimDisk& disk = world_.disks[job.disk];
  disk = {.content = disk.content, .partial = true};
  env_.world.firmware_promises.erase(vm);
  host_.firmware[vm] = {job.point.firmware, env_.queue.now()};
  if (!order.instant) return next(serial, job.block_time, &SimBackups::write_block);
  disk.overlay = job.point.content;
  disk.overlay_host = host_.id;
  end(serial, std::nullopt);
}

void SimBackups::resume_restore(Serial serial, SimJob& job) {
  const SimDisk& disk = world_.disks[job.disk];
  if (!libvirt_.available()) return end(serial, BackupError::disk_failed);
  if (env_.site != nullptr) env_.site->check_merge(host_.id, job.request.vm.id);
  if (!disk.partial) return end(serial, std::nullopt);
  const bool local = world_.raw.contains(job.request.vm.id);
  if (!disk.overlay || (local && disk.overlay_host != host_.id)) {
    return end(serial, BackupError::disk_failed);
  }
  job.result.untouched = false;
  next(serial, job.block_time, &SimBackups::write_block);
}

void SimBackups::write_block(Serial serial, SimJob& job) {
  if (!reaches_repository(serial, job, &SimBackups::write_block)) return;
  if (!reaches_disk(serial, job, &SimBackups::write_block)) return;
  let_guest_write(job.request.vm.id);
  observer_.on_restore_write(host_, job);
  if (env_.site != nullptr) env_.site->restore(host_.id, job.request.vm.id, job.disk);
  world_.disks[job.disk].content.at(job.next_block) = job.point.content.at(job.next_block);
  ++job.result.bytes_written;
  advance(job);
  if (job.next_block < kSimBlocks) return next(serial, job.block_time, &SimBackups::write_block);
  finish_restore(job);
  end(serial, std::nullopt);
}

void SimBackups::finish_restore(SimJob& job) {
  SimDisk& disk = world_.disks[job.disk];
  if (disk.overlay) disk.content = *disk.overlay;
  disk.overlay.reset();
  disk.partial = false;
  disk.restored = disk.content;
  if (SimDomain* domain = guest(job.request.vm.id)) domain->on_overlay = false;
}

}  // namespace clusterd::sim

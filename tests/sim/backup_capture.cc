// The part of SimBackups that stores a point: bitmaps, the freeze, the capture and the seal.
#include <algorithm>
#include <utility>

#include "tests/sim/backups.h"
#include "tests/sim/devices.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

using std::chrono::seconds;

SimDomain* SimBackups::guest(VmId vm) {
  const auto found = host_.domains.find(vm);
  return found == host_.domains.end() ? nullptr : &found->second;
}

void SimBackups::let_guest_write(VmId vm) {
  for (const NodeId id : env_.world.active_on(vm)) world_.write(env_.world.host(id).domains.at(vm));
}

void SimBackups::add_bitmap(Serial serial, SimJob& job) {
  const VmId vm = job.request.vm.id;
  const SimDomain* domain = guest(vm);
  if (!libvirt_.available() || domain == nullptr) return end(serial, BackupError::capture_failed);
  job.process = domain->process;
  job.disk = boot_disk_of(domain->devices);
  SimDisk& disk = world_.disks[job.disk];
  job.bases = usable_bitmaps(disk.list_bitmaps(), kBackupBitmapPrefix, "vda");
  disk.bitmaps.try_emplace(disk_bitmap_name(kBackupBitmapPrefix, job.request.point, "vda"));
  let_guest_write(vm);
  next(serial, moment(), job.owes_thaw ? &SimBackups::freeze : &SimBackups::begin_capture);
}

void SimBackups::freeze(Serial serial, SimJob& job) {
  const VmId vm = job.request.vm.id;
  SimDomain* domain = guest(vm);
  if (libvirt_.available() && domain != nullptr && domain->agent_responds()) {
    const bool late = world_.prng.chance(world_.faults.freeze_late);
    const SimTime delay = late ? between(world_.prng, seconds(4), seconds(15)) : SimTime(0);
    env_.trace.log([&] { return name_of(host_.id) + "      freezes the guest of " + name_of(vm); });
    domain->frozen_from = env_.queue.now() + delay;
    job.sent_freeze = true;
    job.result.quiesced = !late;
    observer_.on_freeze(host_, vm);
  }
  if (!job.result.quiesced && job.request.quiesce == Quiesce::require) {
    return end(serial, BackupError::freeze_failed);
  }
  next(serial, moment(), &SimBackups::begin_capture);
}

void SimBackups::begin_capture(Serial serial, SimJob& job) {
  const RunBackupJob& request = job.request;
  const VmId vm = request.vm.id;
  const SimDomain* domain = guest(vm);
  bool possible = libvirt_.available() && domain == nullptr;
  if (request.active) {
    const bool migrating = host_.outgoing.contains(vm) || host_.migrating_out.contains(vm);
    possible = libvirt_.available() && domain != nullptr && domain->process == job.process &&
               boot_disk_of(domain->devices) == job.disk && !migrating &&
               !world_.captures.contains(vm);
  }
  if (!possible) return end(serial, BackupError::capture_failed);
  SimDisk disk = world_.disks[job.disk];
  if (!request.active)
    disk.bitmaps.merge(world_.recorded_bitmaps(request.vm.changed_blocks, job.disk, true));
  job.instant = disk.content;
  job.instant_partial = disk.partial;
  if (!request.active) job.bases = usable_bitmaps(disk.list_bitmaps(), kBackupBitmapPrefix, "vda");
  for (const auto& [point, name] : job.bases) {
    if (disk.bitmaps.contains(name)) job.dirty[point] = disk.bitmaps.at(name).dirty;
  }
  job.point = {request.point, request.point_name, {}, 0, env_.queue.now(), request.date};
  job.point.order = request.time;
  if (SimSite* site = env_.site) {
    if (request.active) site->write(host_.id, vm);
    job.point.version = site->read(host_.id, vm, job.disk);
    job.point.was_current = site->is_current(vm, job.point.version);
  }
  if (request.active) {
    world_.captures[vm] = {host_.id, job.disk, request.point};
    job.point.firmware = domain->firmware;
  } else if (request.vm.firmware.contains(FirmwareKind::uefi)) {
    job.point.firmware = std::stoull(request.vm.firmware.at(FirmwareKind::uefi).content);
  }
  next(serial, moment(), &SimBackups::choose_parent);
}

void SimBackups::keep_thawing(Serial serial, SimJob& job) {
  report_thawed(job);
  if (job.owes_thaw) next(serial, seconds(2), &SimBackups::keep_thawing);
}

void SimBackups::choose_parent(Serial serial, SimJob& job) {
  keep_thawing(serial, job);
  const auto& points = world_.repositories[job.request.repository.name].points[job.request.vm.id];
  job.to_read.set();
  job.result.full_read = points.empty() ? FullRead::first_backup : FullRead::bitmap_lost;
  for (const SimPoint& parent : points) {
    if (!job.dirty.contains(parent.id)) continue;
    job.point.content = parent.content;
    job.to_read = job.dirty.at(parent.id);
    job.result.full_read.reset();
    job.result.parent = parent.id;
    const ComparisonSchedule& schedule = job.request.comparison;
    const ComparedPoint compared{parent.id, parent.order, parent.difference.has_value()};
    for (std::size_t block = 0; block < kSimBlocks; ++block) {
      job.to_compare[block] = is_comparison_due(schedule, compared, job.request.time, block);
    }
    job.point.difference =
        has_unreported_difference(schedule, compared) ? parent.difference : std::nullopt;
  }
  SimDirty differing;
  for (std::size_t block = 0; block < kSimBlocks; ++block) {
    differing[block] = !job.to_read[block] && job.point.content.at(block) != job.instant.at(block);
  }
  if ((differing & job.to_compare).any()) {
    job.point.difference = DiskDifference{"vda", 0, differing.count()};
    job.to_read |= differing;
  }
  job.result.difference = job.point.difference;
  next(serial, job.block_time, &SimBackups::read_block);
}

// A capture holds the instant of a running VM. The disk of a stopped VM is read as it is now.
void SimBackups::read_block(Serial serial, SimJob& job) {
  const RunBackupJob& request = job.request;
  const SimDomain* domain = guest(request.vm.id);
  let_guest_write(request.vm.id);
  if (request.active && (domain == nullptr || domain->process != job.process)) {
    return end(serial, BackupError::capture_failed);
  }
  if (world_.prng.chance(world_.faults.scratch_fills))
    return end(serial, BackupError::scratch_full);
  if (!reaches_repository(serial, job, &SimBackups::read_block)) return;
  if (!reaches_disk(serial, job, &SimBackups::read_block)) return;
  if (env_.site != nullptr && !request.active && env_.site->disk(request.vm.id).replica) {
    job.point.version = kStaleVersion;
    job.point.was_current = false;
  }
  if (job.to_read.test(job.next_block)) {
    const SimContent& source = request.active ? job.instant : world_.disks[job.disk].content;
    job.point.content.at(job.next_block) = source.at(job.next_block);
    ++job.result.bytes_read;
  }
  advance(job);
  if (job.next_block < kSimBlocks) return next(serial, job.block_time, &SimBackups::read_block);
  if (request.active) return next(serial, moment(), &SimBackups::store_point);
  post_(DisksRead{request.job});
}

void SimBackups::seal(const SealPoint& request) {
  const auto serial = find(request.job);
  if (!serial) return;
  world_.jobs.at(*serial).sealing = true;
  next(*serial, moment(), &SimBackups::store_point);
}

// The daemon may die between the seal and the removal of the old bitmap.
void SimBackups::store_point(Serial serial, SimJob& job) {
  if (!job.result.point.empty()) return end(serial, std::nullopt);
  if (!reaches_repository(serial, job, &SimBackups::store_point)) return;
  observer_.on_point_sealed(job);
  auto& points = world_.repositories[job.request.repository.name].points[job.request.vm.id];
  if (env_.site != nullptr && !points.empty() && points.back().taken < job.point.taken) {
    env_.site->check_not_older("the restore point " + job.point.id, job.point.version,
                               job.point.was_current, points.back().version);
  }
  points.push_back(job.point);
  job.result.point = job.point.id;
  next(serial, moment(), &SimBackups::store_point);
}

void SimBackups::end_capture(VmId vm, const SimCapture& capture, bool sealed) {
  std::erase_if(world_.disks[capture.disk].bitmaps, [&](const auto& bitmap) {
    return is_obsolete_bitmap(bitmap.first, kBackupBitmapPrefix, capture.point, sealed);
  });
  world_.captures.erase(vm);
}

void SimBackups::remove_bitmaps(const RemoveBitmaps& request) {
  const bool busy = std::ranges::any_of(world_.jobs, [&](const auto& job) {
    return job.second.request.vm.id == request.vm && job.second.process != 0;
  });
  if (busy) return in_daemon(seconds(1), [this, request] { remove_bitmaps(request); });
  const SimDomain* domain = guest(request.vm);
  if (!libvirt_.available() || domain == nullptr) return;
  const auto disk = world_.disks.find(boot_disk_of(domain->devices));
  if (disk == world_.disks.end()) return;
  std::erase_if(disk->second.bitmaps,
                [&](const auto& bitmap) { return bitmap.first.starts_with(request.prefix); });
}

// The agent handles its commands in order, so it does not respond while a freeze is pending.
bool SimBackups::try_thaw(VmId vm) {
  SimDomain* domain = guest(vm);
  if (!libvirt_.available() || domain == nullptr || !domain->agent_responds()) return false;
  if (!domain->frozen_from) return true;
  if (*domain->frozen_from > env_.queue.now()) return false;
  if (world_.prng.chance(world_.faults.thaw_fails)) return false;
  env_.trace.log([&] { return name_of(host_.id) + "      thaws the guest of " + name_of(vm); });
  domain->frozen_from.reset();
  return true;
}

void SimBackups::report_thawed(SimJob& job) {
  if (!job.owes_thaw || (job.sent_freeze && !try_thaw(job.request.vm.id))) return;
  job.owes_thaw = false;
  post_(GuestThawed{job.request.vm.id, true, ""});
}

void SimBackups::thaw(const ThawGuest& request) {
  in_daemon(moment(), [this, vm = request.vm] {
    const bool thawed = try_thaw(vm);
    post_(GuestThawed{vm, thawed, thawed ? "" : "the agent does not respond"});
  });
}

}  // namespace clusterd::sim

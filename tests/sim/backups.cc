#include "tests/sim/backups.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/model/data/point_scan.h"
#include "tests/sim/devices.h"
#include "tests/sim/mirrors.h"

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

namespace {

// Of the retention rules, only `last` and `min_age` are simulated.
std::vector<std::string> expired_points(const std::vector<SimPoint>& points, const Retention& keep,
                                        const RunBackupJob& prune) {
  std::vector<std::string> expired;
  for (auto point = points.begin(); keep.last != 0 && point != points.end(); ++point) {
    const auto newer = std::count_if(std::next(point), points.end(), [&](const SimPoint& other) {
      return can_displace(other.saved.disks, point->saved.disks);
    });
    if (newer < keep.last || !point->name.empty() || prune.kept_points.contains(point->id))
      continue;
    if (keep.min_age > Duration(0) && prune.date - point->time < keep.min_age) continue;
    expired.push_back(point->id);
  }
  return expired;
}

}  // namespace

Backups* SimBackups::connect(Post post) {
  post_ = std::move(post);
  return this;
}

void SimBackups::disconnect() {
  post_ = {};
  ++session_;
  for (auto& [serial, job] : world_.jobs) {
    if (job.host != host_.id || std::exchange(job.orphaned, true)) continue;
    if (!job.cancelled) kill_mover(serial, job);
  }
  for (const auto& [vm, capture] : world_.captures) {
    if (capture.host == host_.id) observer_.on_capture_orphaned(host_, vm);
  }
}

void SimBackups::power_cut() {
  std::erase_if(world_.jobs, [this](const auto& job) { return job.second.host == host_.id; });
}

void SimBackups::next(Serial serial, SimTime delay, Step step) {
  env_.on_host(host_, delay, [this, serial, step] {
    const auto job = world_.jobs.find(serial);
    if (job == world_.jobs.end() || job->second.cancelled || job->second.orphaned) return;
    (this->*step)(serial, job->second);
  });
}

void SimBackups::in_daemon(SimTime delay, std::function<void()> action) {
  env_.on_host(host_, delay, [this, session = session_, run = std::move(action)] {
    if (session == session_) run();
  });
}

SimTime SimBackups::moment() {
  return between(world_.prng, milliseconds(20), milliseconds(300));
}

std::optional<SimBackups::Serial> SimBackups::find(OpId id) const {
  for (const auto& [serial, job] : world_.jobs) {
    const bool live = job.host == host_.id && !job.orphaned && !job.cancelled;
    if (live && job.request.job == id) return serial;
  }
  return std::nullopt;
}

void SimBackups::run(const RunBackupJob& request) {
  observer_.on_backup_job(host_, request);
  env_.trace.log([&] {
    return fmt::format("{}      job {}: {} {} in {} {}", name_of(host_.id), request.job.str(),
                       yaml_value(request.kind), request.vm.name, request.repository.name,
                       request.restore ? request.restore->order.point : request.point);
  });
  const Serial serial = ++world_.last_job;
  SimJob& job = world_.jobs[serial];
  world_.peak_jobs = std::max(world_.peak_jobs, world_.jobs.size());
  job.host = host_.id;
  job.request = request;
  job.began = job.progressed = env_.queue.now();
  const SimTime longest = seconds(world_.prng.chance(200) ? 60 : 10);
  const SimTime drawn = between(world_.prng, milliseconds(500), longest);
  job.block_time = world_.job_time.value_or(drawn) / static_cast<std::int64_t>(kSimBlocks);
  Step first = &SimBackups::work_in_repository;
  if (request.kind == BackupJobKind::backup) {
    choose_disks(job, devices_of(request.vm.xml, request.vm.changes));
    job.owes_thaw = request.quiesce != Quiesce::never;
    first = request.active ? &SimBackups::add_bitmap : &SimBackups::begin_capture;
  } else if (request.kind == BackupJobKind::restore) {
    for (const auto& [target, disk] : request.restore->order.disks) {
      job.disks.push_back({disk.from.empty() ? target : disk.from, disk.source});
    }
    job.result.untouched = true;
    first = request.restore->resume ? &SimBackups::resume_restore : &SimBackups::begin_restore;
    if (request.snapshot) first = &SimBackups::begin_revert;
  } else if (is_snapshot_job(request.kind)) {
    job.owes_thaw = request.quiesce != Quiesce::never;
    job.result.untouched = true;
    first = &SimBackups::begin_snapshot_job;
  }
  next(serial, moment(), first);
}

void SimBackups::cancel(const CancelBackupJob& request) {
  const std::optional<Serial> serial = find(request.job);
  if (!serial) return;
  SimJob& job = world_.jobs.at(*serial);
  job.cancelled = true;
  kill_mover(*serial, job);
}

// A write that the mover of a restore has already submitted lands when the mover ends.
void SimBackups::kill_mover(Serial serial, SimJob& job) {
  const bool lingers = world_.prng.chance(world_.faults.mover_lingers);
  const bool writes = job.writes();
  env_.on_host(host_, lingers ? seconds(30) : moment(), [this, serial, writes] {
    const SimJob& killed = world_.jobs.at(serial);
    if (writes) observer_.on_restore_write(host_, killed);
    if (killed.orphaned) {
      world_.jobs.erase(serial);
    } else {
      end(serial, BackupError::cancelled);
    }
  });
}

void SimBackups::end(Serial serial, std::optional<BackupError> error) {
  SimJob job = std::move(world_.jobs.extract(serial).mapped());
  const VmId vm = job.request.vm.id;
  if (job.process != 0 && !job.request.snapshot) {
    const SimDomain* domain = guest(vm);
    if (domain != nullptr && domain->process == job.process) {
      end_capture(vm, {host_.id, job.disks, job.request.point}, !error);
    }
  }
  report_thawed(job);
  job.result.error = error;
  env_.trace.log([&] {
    return fmt::format("{}      job {} ends: {}", name_of(host_.id), job.request.job.str(),
                       error ? yaml_value(*error) : "done");
  });
  post_(BackupJobEnded{job.request.job, job.result});
}

bool SimBackups::reaches_repository(Serial serial, SimJob& job, Step step) {
  const RunBackupJob& request = job.request;
  std::optional<BackupError> fault =
      world_.repositories[request.repository.name].fault_on(host_.id);
  if (!fault && request.copy_to)
    fault = world_.repositories[request.copy_to->name].fault_on(host_.id);
  if (!fault && world_.prng.chance(world_.faults.mover_dies)) fault = BackupError::interrupted;
  if (!fault) return true;
  const SimTime stalled = env_.queue.now() - job.progressed;
  if (fault == BackupError::timed_out && stalled < request.repository.declaration.stall_timeout) {
    next(serial, seconds(2), step);
  } else {
    end(serial, fault);
  }
  return false;
}

bool SimBackups::reaches_disks(Serial serial, SimJob& job, Step step) {
  MirrorIo io = MirrorIo::works;
  for (const SimJobDisk& disk : job.disks) {
    io = std::max(io, env_.mirrors->job_io(host_.id, disk.source, job.request.restore.has_value()));
  }
  if (io == MirrorIo::waits) next(serial, seconds(1), step);
  if (io == MirrorIo::fails) end(serial, BackupError::disk_failed);
  return io == MirrorIo::works;
}

void SimBackups::advance(SimJob& job) {
  job.progressed = env_.queue.now();
  post_(BackupJobProgressed{job.request.job, {++job.next_block, kSimBlocks}});
}

void SimBackups::work_in_repository(Serial serial, SimJob& job) {
  if (!reaches_repository(serial, job, &SimBackups::work_in_repository)) return;
  if (job.next_block == kSimBlocks) return end(serial, change_repository(job));
  advance(job);
  next(serial, job.block_time, &SimBackups::work_in_repository);
}

std::optional<BackupError> SimBackups::change_repository(SimJob& job) {
  const RunBackupJob& request = job.request;
  SimRepository& repository = world_.repositories[request.repository.name];
  const VmId vm = request.vm.id;
  const auto remove = [&](VmId of, const std::string& id) {
    observer_.on_point_removed(host_, request, of, id);
    std::erase_if(repository.points[of], [&](const SimPoint& point) { return point.id == id; });
  };
  if (request.kind == BackupJobKind::test || request.kind == BackupJobKind::delete_point) {
    const SimPoint* point = repository.find(vm, request.point);
    if (point == nullptr) return BackupError::point_not_found;
    job.result.point = point->id;
    if (request.read_for && point->damaged) return BackupError::repository_damaged;
    if (request.read_for) job.result.read_back = ReadBack{kSimBlocks, kSimBlocks};
    if (request.kind == BackupJobKind::test) return std::nullopt;
    remove(vm, job.result.point);
    if (const SimPoint* newest = repository.find(vm, "")) {
      job.result.remaining = RemainingPoint{newest->id, newest->time, false, newest->saved.disks};
    }
  } else if (request.kind == BackupJobKind::copy) {
    SimRepository& target = world_.repositories[request.copy_to->name];
    for (const SimPoint& point : repository.points[vm]) {
      if (target.find(vm, point.id) == nullptr) target.points[vm].push_back(point);
    }
    std::ranges::stable_sort(target.points[vm], {}, &SimPoint::taken);
  } else if (request.kind == BackupJobKind::scan) {
    for (const auto& [of, expected] : request.expected) {
      std::vector<ListedPoint> listed;
      for (const SimPoint& point : repository.points[of]) {
        listed.push_back({{point.id, point.time, false, point.saved.disks}, point.order, true});
      }
      job.result.scan.vms[of] = compare_points(expected, listed);
    }
    if (request.count_blobs) job.result.scan.blobs = repository.blobs;
  } else if (request.kind == BackupJobKind::prune) {
    for (const auto& [of, keep] : request.retention) {
      for (const std::string& id : expired_points(repository.points[of], keep, request)) {
        remove(of, id);
        ++job.result.points_removed;
      }
    }
  }
  return std::nullopt;
}

// Only opening a repository reveals a wrong password, and its file changes with that fault.
void SimBackups::check(const CheckRepository& request) {
  auto fault = world_.repositories[request.name].fault_on(host_.id);
  if (fault == BackupError::repository_full || fault == BackupError::repository_damaged)
    fault.reset();
  RepositoryChecked event{request.name, {fault}};
  if (!fault || fault == BackupError::wrong_password) event.inputs = Digest(fault ? 2 : 1);
  if (event.inputs != Digest{} && event.inputs == request.known_inputs) event.check.error.reset();
  in_daemon(milliseconds(fault == BackupError::timed_out ? 60'000 : 50),
            [this, event] { post_(event); });
}

void SimBackups::clean_up(const CleanUpBackups& request) {
  in_daemon(moment(), [this, request] {
    const bool movers = std::ranges::any_of(world_.jobs, [this](const auto& job) {
      return job.second.host == host_.id && job.second.orphaned;
    });
    if (movers || !libvirt_.available()) {
      return in_daemon(seconds(1), [this, request] { clean_up(request); });
    }
    for (const auto& [vm, capture] : std::map(world_.captures)) {
      if (capture.host == host_.id) end_capture(vm, capture, false);
    }
    post_(BackupsCleanedUp{});
  });
}

}  // namespace clusterd::sim

// The checkers for backups and restores: D2 to D8, and the limits of jobs (J1).
#include <fmt/core.h>

#include <algorithm>
#include <chrono>

#include "clusterd/engine/data/backup/policy.h"
#include "tests/sim/checkers.h"
#include "tests/sim/devices.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kWatchInterval = std::chrono::seconds(5);
// A daemon that works has this long to thaw a guest, or to end a capture of its predecessor.
constexpr SimTime kRepairLimit = std::chrono::seconds(90);

// After an operator has accepted an untrusted state, the cluster may have forgotten anything (R10).
bool may_have_forgotten(const DaemonView& view) {
  return view.known && view.state->untrusted_since != ClusterTime{};
}

bool copies_from(const RunBackupJob& job, const std::string& repository) {
  return job.copy_to && job.repository.name == repository;
}

bool uses(const RunBackupJob& job, const std::string& repository) {
  return job.repository.name == repository || (job.copy_to && job.copy_to->name == repository);
}

}  // namespace

void Checkers::on_backup_job(const SimHost& host, const RunBackupJob& request) {
  const std::string what =
      fmt::format("runs the {} job {}", yaml_value(request.kind), request.job.str());
  check_may_act(host, what);
  if (!begun_jobs_.emplace(NodeBoot{host.id, host.boot}, request.job).second) {
    fail("S2", name_of(host.id) + " " + what + " twice");
  }
  check_ready_snapshots(host.id);
  if (request.kind == BackupJobKind::scan) return;
  if (!request.snapshot) check_job_limits(host, request, request.repository);
  if (request.copy_to) check_job_limits(host, request, *request.copy_to);
  const bool removes =
      request.kind == BackupJobKind::prune || request.kind == BackupJobKind::delete_point;
  if (removes && request.repository.declaration.append_only) {
    fail("D8", name_of(host.id) + " " + what + " in an append-only repository");
  }
  if (request.kind == BackupJobKind::backup &&
      !env_.world.backups.point_ids.insert(request.point).second) {
    fail("D5", name_of(host.id) + " uses the point id " + request.point + " again");
  }
  const DaemonView view = view_of_(host.id);
  const bool captures = request.kind == BackupJobKind::backup || is_snapshot_job(request.kind);
  if (!captures || request.quiesce == Quiesce::never || !view.known) return;
  if (!view.state->backups.freezes.contains(request.vm.id)) {
    fail("D3", name_of(host.id) + " may freeze " + request.vm.name + " without a logged intent");
  }
}

// Counts only the jobs that the cluster can know and has not cancelled: those on hosts whose daemon
// has been responsive in this host's group since the job began. Restores need no other job's slot.
// On its node and in its source, a copy counts only against other copies.
void Checkers::check_job_limits(const SimHost& host, const RunBackupJob& request,
                                const RepositoryAccess& repository) {
  std::uint32_t on_host = 1;
  std::uint32_t in_repository = 1;
  const std::string subject = fmt::format("{} runs job {}", name_of(host.id), request.job.str());
  const auto has_automatic = [&](NodeId node, const OpId& id) {
    const DaemonView view = view_of_(node);
    if (!view.known) return false;
    const auto logged = view.state->backups.jobs.find(id);
    return logged != view.state->backups.jobs.end() && logged->second.task.automatic;
  };
  const bool is_automatic = has_automatic(host.id, request.job);
  for (const auto& [serial, job] : env_.world.backups.jobs) {
    const SimTime steady =
        std::min(together_(host.id, job.host), view_of_(job.host).responsive_for);
    const bool known = steady >= env_.queue.now() - job.began;
    if (!known || job.cancelled || job.orphaned || job.request.kind == BackupJobKind::scan)
      continue;
    if (job.request.snapshot) continue;
    const bool shares = uses(job.request, repository.name);
    if (shares && (is_exclusive(request.kind) || is_exclusive(job.request.kind))) {
      fail("J1", subject + " beside job " + job.request.job.str() + ", but one is exclusive");
    }
    if (request.restore || job.request.restore) continue;
    // Another job may be planned after an automatic test, and yet begin before it.
    if (is_automatic != has_automatic(job.host, job.request.job)) continue;
    if (job.host == host.id && job.request.copy_to.has_value() == request.copy_to.has_value()) {
      ++on_host;
    }
    if (shares &&
        copies_from(job.request, repository.name) == copies_from(request, repository.name)) {
      ++in_repository;
    }
  }
  if (rules_.jobs_per_node != 0 && on_host > rules_.jobs_per_node) {
    fail("J1", fmt::format("{} as one of {} on that node", subject, on_host));
  }
  if (in_repository > repository.declaration.parallel_jobs) {
    fail("J1", fmt::format("{} as one of {} in {}", subject, in_repository, repository.name));
  }
}

void Checkers::on_point_sealed(const SimJob& job) {
  const std::string subject = "the point " + job.point.id + " of " + job.request.vm.name;
  auto& bypassed = env_.world.backups.bypassed;
  if (job.point.difference && bypassed.empty()) fail("D5", subject + " reports a false difference");
  const DaemonView view = view_of_(job.host);
  const BackupPolicy* policy = view.known ? backup_policy(*view.state, job.request.vm.id) : nullptr;
  for (const SimJobDisk& disk : job.disks) {
    if (disk.instant_partial && !may_have_forgotten(view)) {
      fail("D6", subject + " is taken from a partly restored disk");
    }
    for (std::size_t block = 0; block < kSimBlocks; ++block) {
      const auto write = bypassed.find(disk.instant.at(block));
      if (write != bypassed.end() && !write->second) write->second = job.request.time;
      if (job.point.stored.at(disk.target).content.at(block) == disk.instant.at(block)) continue;
      if (disk.to_read.test(block)) fail("D2", subject + " mixes the data of different instants");
      if (write == bypassed.end()) {
        fail("D5", subject + " lacks a change since its parent");
      } else if (policy != nullptr && policy->compare_every != Duration(0) &&
                 job.request.time - *write->second + policy->every >= policy->compare_every) {
        // The next regular backup would be too late.
        fail("D5", subject + " lacks a write that has bypassed the bitmaps, despite compare_every");
      }
    }
  }
  check_disks_of_point(job);
}

void Checkers::watch_repair(const char* rule, std::string problem,
                            std::function<std::optional<Defect>()> pending, SimTime waited) {
  env_.queue.after(kWatchInterval, [=, this] {
    const std::optional<Defect> defect = pending();
    if (!defect) return;
    const NodeId node = defect->node;
    const DaemonView view = view_of_(node);
    const SimTime steady = std::min({view.responsive_for, together_(node, node),
                                     env_.queue.now() - env_.world.host(node).libvirt_failed_at});
    const bool works = view.known && view.local.active && view.local.hypervisor_up &&
                       steady >= kWatchInterval && !defect->impossible;
    if (works && waited >= kRepairLimit) return fail(rule, problem + " on " + name_of(node));
    watch_repair(rule, problem, pending, works ? waited + kWatchInterval : SimTime(0));
  });
}

// The watch follows the guest through migrations.
void Checkers::on_freeze(const SimHost& host, VmId vm) {
  const std::optional<SimTime> from = host.domains.at(vm).frozen_from;
  watch_repair("D3", name_of(vm) + " stays frozen", [this, vm, from]() -> std::optional<Defect> {
    for (const auto& [id, other] : env_.world.hosts()) {
      const auto copy = other.incoming.find(vm);
      if (copy != other.incoming.end() && copy->second.domain.frozen_from == from) {
        return Defect{id, true};
      }
      const auto guest = other.domains.find(vm);
      if (guest == other.domains.end() || guest->second.frozen_from != from) continue;
      const bool fails = env_.world.backups.faults.thaw_fails != 0;
      return Defect{id,
                    fails || !guest->second.agent_responds() || may_have_forgotten(view_of_(id))};
    }
    return std::nullopt;
  });
}

// The scratch file of such a capture grows until its file system is full.
void Checkers::on_capture_orphaned(const SimHost& host, VmId vm) {
  const std::string point = env_.world.backups.captures.at(vm).point;
  watch_repair("D4", "a capture of " + name_of(vm) + " stays open without its mover",
               [this, vm, point, id = host.id]() -> std::optional<Defect> {
                 const auto& captures = env_.world.backups.captures;
                 const bool open = captures.contains(vm) && captures.at(vm).point == point;
                 return open ? std::optional(Defect{id}) : std::nullopt;
               });
}

void Checkers::check_capture_cancelled(const SimHost& host, VmId vm, const char* action) {
  for (const auto& [serial, job] : env_.world.backups.jobs) {
    const bool uses_guest = job.request.kind == BackupJobKind::backup ||
                            (is_snapshot_job(job.request.kind) && job.request.active);
    const bool captures = uses_guest && job.request.vm.id == vm;
    if (!captures || job.host != host.id || job.cancelled || job.orphaned || job.sealing) continue;
    fail("D7",
         fmt::format("{} {} {} without ending its job", name_of(host.id), action, name_of(vm)));
  }
}

void Checkers::on_restore_begins(const SimHost& host, const SimJob& job) {
  on_restore_write(host, job);
  SimBackupWorld& backups = env_.world.backups;
  const auto has_data = [&](const SimJobDisk& destination) {
    const SimDisk& disk = backups.image(destination.source);
    return disk.overlay || (!disk.partial && disk.data.content != disk.restored);
  };
  if (std::ranges::none_of(job.disks, has_data)) return;
  if (--backups.restores_asked[job.request.vm.id] >= 0) return;
  if (may_have_forgotten(view_of_(host.id))) return;
  fail("D8", name_of(host.id) + " overwrites the disk of " + job.request.vm.name + " unasked");
}

void Checkers::on_restore_write(const SimHost& host, const SimJob& job) {
  const VmId vm = job.request.vm.id;
  check_alone(host, vm, "is written by a job", "D6");
  const std::string subject = name_of(host.id) + " writes the disk of " + name_of(vm);
  const auto guest = host.domains.find(vm);
  if (guest != host.domains.end() && !guest->second.on_overlay) {
    fail("D6", subject + " while its guest uses it");
  }
  for (const auto& [serial, other] : env_.world.backups.jobs) {
    const auto is_shared = [&, mover = &other](const SimJobDisk& disk) {
      return mover->uses(disk.source);
    };
    if (&other == &job || !other.writes() || std::ranges::none_of(job.disks, is_shared)) continue;
    fail("D6", subject + " while a mover on " + name_of(other.host) + " may write it");
  }
}

// A start by hand is not the cluster's decision.
void Checkers::check_disk_whole(const SimHost& host, VmId vm) {
  const SimDomain& guest = host.domains.at(vm);
  for (const auto& [target, source] : disks_of(guest.devices)) {
    const SimDisk& disk = env_.world.backups.image(source);
    if (!disk.partial || (guest.on_overlay && disk.overlay) || guest.started_by == OpId{}) continue;
    if (may_have_forgotten(view_of_(host.id))) continue;
    fail("D6", name_of(vm) + " runs on " + name_of(host.id) + " from a partly restored disk");
  }
}

void Checkers::on_point_removed(const SimHost& host, const RunBackupJob& request, VmId vm,
                                const std::string& point) {
  if (request.kind == BackupJobKind::prune) check_displacement(request, vm, point);
  const DaemonView view = view_of_(host.id);
  if (!view.known || !view.local.active) return;
  // No simulated site has a `backup_keep`, so each keeps all points of the other site's VMs.
  for (const auto& [name, plan] : view.state->sites.plans) {
    if (request.kind != BackupJobKind::prune || plan.home || !plan.vms.contains(vm)) continue;
    fail("D8", name_of(host.id) + " prunes a point of " + name_of(vm) + " for the other site");
  }
  for (const auto& [id, restored] : view.state->vms.in(VmSet::restoring)) {
    const VmRestore& restore = *restored.disks.restore;
    const RestoreOrder& order = restore.order;
    if (!restore.overlay_node || order.repository != request.repository.name) continue;
    if (order.origin != vm || order.point != point) continue;
    fail("D8",
         fmt::format("{} removes the point from which {} runs", name_of(host.id), name_of(id)));
  }
}

}  // namespace clusterd::sim

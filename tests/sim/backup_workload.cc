#include "tests/sim/backup_workload.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/restore/restore_checks.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/restore.h"
#include "tests/sim/devices.h"
#include "tests/sim/rule_workload.h"
#include "tests/sim/site.h"
#include "tests/sim/snapshot_workload.h"

namespace clusterd::sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

constexpr const char* kVault = "vault";
constexpr const char* kOffsite = "offsite";
// Covers the longest interval, the back-off after failures, and all VMs in a single slot.
constexpr SimTime kBackupRound = minutes(45);

Repository draw_repository(const std::string& name, Prng& prng) {
  Repository repository = simulated_repository(name);
  repository.parallel_jobs = static_cast<std::uint32_t>(prng.between(1, 4));
  repository.prune_every = seconds(prng.between(120, 900));
  repository.check_every = seconds(prng.between(200, 1800));
  repository.stall_timeout = seconds(prng.between(20, 200));
  if (prng.chance(300)) repository.job_timeout = seconds(90);
  // Derived from an earlier draw, so that the seeds of recorded failures keep their meaning.
  if (repository.stall_timeout % seconds(5) == seconds(0)) make_append_only(repository);
  repository.scan_every = repository.check_every / 8;
  return repository;
}

BackupPolicy draw_policy(Prng& prng) {
  BackupPolicy policy{.repository = kVault};
  policy.every = seconds(prng.between(30, 400));
  policy.keep.last = static_cast<std::uint32_t>(prng.below(4));
  if (policy.keep.last == 2) policy.keep.min_age = 3 * policy.every;
  policy.quiesce = static_cast<Quiesce>(prng.below(3));
  if (prng.chance(200)) policy.copy_to = kOffsite;
  if (prng.chance(200)) policy.test_every = seconds(prng.between(100, 600));
  if (prng.chance(800)) policy.compare_every = seconds(prng.between(30, 1200));
  return policy;
}

// A drained node takes only the backups of its own guests. The operator therefore undrains the
// nodes when another job has no node, or a restore waits. A test may also lack memory, and is not
// required to run.
void undrain_for_jobs(SimCluster& cluster) {
  const SimNode* best = cluster.authority();
  if (best == nullptr) return;
  const ClusterState& state = best->state();
  const BackupPlan plan = plan_backups(state, best->cluster_time());
  auto waiting = plan.delayed;
  for (const auto& [id, reason] : plan.waiting) {
    waiting.emplace_back(state.backups.jobs.at(id).task, reason);
  }
  const bool lacks_node = std::ranges::any_of(waiting, [](const auto& job) {
    return job.first.kind != BackupJobKind::test && job.second == notice::backup_no_node;
  });
  const bool restore_waits = std::ranges::any_of(state.vms, [](const auto& vm) {
    return vm.second.disks.restore && vm.second.disks.restore->waiting;
  });
  for (const auto& [id, node] : state.nodes) {
    if (!(lacks_node || restore_waits) || !node.maintenance) continue;
    cluster.send(best->id(), NodeCommand{name_of(id), NodeCommandKind::undrain, false});
  }
}

// Fails the run if the status calls the VM's backup or copy `ok` for too long after `lost_at`.
void watch_lost_point(SimCluster& cluster, const std::string& repository, VmId vm,
                      const std::string& point, ClusterTime lost_at) {
  if (cluster.env().world.backups.repositories[repository].find(vm, point) != nullptr) return;
  if (const SimNode* best = cluster.authority()) {
    const ClusterState& state = best->state();
    if (is_away(state, vm)) return;
    const BackupReport report = report_backups(state, true, best->cluster_time());
    const auto reported = std::ranges::find(report.vms, vm_name(state, vm), &VmBackupReport::name);
    if (reported == report.vms.end() || !state.backups.vms.contains(vm)) return;
    const bool is_copy = reported->copy_to == repository;
    const VmBackups& record = state.backups.vms.at(vm);
    const auto& success = (is_copy ? record.copy : record.backup).success;
    if (!success || (is_copy ? record.newest_copy : success->task.point) != point) return;
    const Duration every = state.config.repositories.at(repository).scan_every;
    if (every == Duration(0)) return;
    const auto& scan = state.backups.repositories.at(repository).scan.success;
    const Duration limit =
        2 * every + minutes(3) + (scan ? 2 * (scan->ended - scan->started) : Duration(0));
    if ((is_copy ? reported->copy : reported->backup).state == BackupStatus::ok &&
        best->cluster_time() - std::max(lost_at, success->ended) > limit) {
      return cluster.checkers().fail(
          "J2", "the status relies on the lost point " + point + " in " + repository);
    }
  }
  cluster.env().queue.after(seconds(20), [&cluster, repository, vm, point, lost_at] {
    watch_lost_point(cluster, repository, vm, point, lost_at);
  });
}

// The operator skips the disks that the VM no longer has, or gives them the one at their target.
DiskChoice choose_destinations(const SimPoint& point, const CurrentDisks& current,
                               const SimDiskSources& now) {
  std::map<std::string, std::string> matches = match_disks(point.saved, current);
  const auto is_free = [&](const std::string& target) {
    return now.contains(target) &&
           std::ranges::count(matches, target, &SimDiskSources::value_type::second) == 0;
  };
  DiskChoice choice;
  for (const auto& [target, data] : point.stored) {
    if (matches.contains(target)) continue;
    if (is_free(target) && digest_of(point.id + target).value % 2 == 0) {
      choice.named[target] = now.at(target);
    } else {
      choice.skip.insert(target);
    }
  }
  return choice;
}

// Returns the disks of the guest at the point, with the differences that the plan names (V10). A
// disk that the guest lacked at the point also needs the operator's decision.
auto promised_disks(SimBackupWorld& world, const SimPoint& point, const DiskChoice& choice,
                    const InPlacePlan& plan, const SimDiskSources& now) {
  const auto is_named = [&](const Notice& difference) {
    return std::ranges::count(plan.differences, difference) != 0;
  };
  decltype(SimExpectedDisks::disks) disks;
  for (const auto& [then, data] : point.guest) {
    if (is_named(notice::ctl_restore_disk_omitted(then))) continue;
    std::string place = then;
    for (const auto& [target, source] : now) {
      if (is_named(notice::ctl_restore_disk_retargeted(then, target))) place = target;
    }
    disks[place] = data;
  }
  for (const auto& [target, source] : now) {
    const auto is_it = [&kept = world.image(source).data](const auto& disk) {
      return disk.second.is_same_disk_as(kept);
    };
    const bool is_decided = plan.unconfirmed.contains(target) || choice.skip.contains(target) ||
                            std::ranges::any_of(point.guest, is_it);
    if (is_decided && is_named(notice::ctl_restore_disk_kept(target, source)))
      disks[target].reset();
  }
  return disks;
}

// Returns whether a backup of the VM would store a disk.
bool has_disk_to_store(const ClusterState& state, VmId id) {
  const VmState& vm = state.vms.at(id);
  const Signatures devices =
      vm.holders.empty() ? signatures_of(next_devices(state, id)) : vm.definition.running;
  return std::ranges::any_of(identify_disks(vm.disks.known, devices),
                             [](const auto& disk) { return !disk.second.excluded; });
}

}  // namespace

void lose_point(SimCluster& cluster, const std::string& repository, VmId vm,
                const std::string& point) {
  std::erase_if(cluster.env().world.backups.repositories[repository].points[vm],
                [&](const SimPoint& one) { return one.id == point; });
  if (const SimNode* best = cluster.authority()) {
    watch_lost_point(cluster, repository, vm, point, best->cluster_time());
  }
}

Repository simulated_repository(const std::string& name) {
  Repository repository{.location = "/backup/" + name, .secrets = {{kPasswordSecret, "/secret"}}};
  repository.scan_every = Duration(0);
  return repository;
}

void make_append_only(Repository& repository) {
  repository.location = "rest:https://server" + repository.location;
  repository.append_only = true;
}

void declare_restorable_image(Declarations& all, const std::string& name) {
  if (all.vms.at(name).domain.signatures.empty()) declare_image(all, name, "/san/" + name);
}

void draw_backups(SimOptions& sim, std::uint64_t seed, std::uint32_t share) {
  if (!Prng(seed).chance(share)) return;
  sim.adjust = [before = std::move(sim.adjust), seed,
                is_upgraded = sim.old.empty()](Declarations& all) {
    if (before) before(all);
    Prng prng(seed + 1);
    all.cluster->parallel_backups_per_node = static_cast<std::uint32_t>(prng.between(1, 2));
    for (const char* name : {kVault, kOffsite})
      all.repositories[name] = draw_repository(name, prng);
    for (auto& [name, vm] : all.vms.edit_all()) {
      declare_restorable_image(all, name);
      if (!prng.chance(800)) continue;
      BackupPolicy& policy = vm.policy.backup.emplace(draw_policy(prng));
      if (is_upgraded && policy.keep.last % 2 == 1) policy.auto_test_every = seconds(240);
    }
  };
}

std::optional<RestoreRequest> restore_in_place(SimCluster& cluster, const SimNode& node, VmId vm,
                                               const std::string& repository,
                                               const std::string& point, bool instant) {
  SimBackupWorld& world = cluster.env().world.backups;
  const VmState& known = node.state().vms.at(vm);
  const RunningDevices devices = next_devices(node.state(), vm);
  const SimDiskSources now = disks_of(devices);
  const CurrentDisks current{known.disks.known, signatures_of(devices)};
  const SimPoint* saved = world.repositories[repository].find(vm, point);
  if (saved == nullptr) return std::nullopt;
  const DiskChoice choice = choose_destinations(*saved, current, now);
  const auto planned = plan_restore_in_place(known.name, saved->saved, current, choice);
  const auto* plan = std::get_if<InPlacePlan>(&planned);
  if (plan == nullptr) return std::nullopt;
  RestoreOrder order{repository, vm, point, plan->disks, true, instant};
  for (auto& [target, destination] : order.disks) {
    destination.overwrite = true;
    const SimDiskData& lost = world.image(destination.source).data;
    if (lost.is_empty() || choice.named.contains(destination.from) ||
        lost.is_same_disk_as(saved->guest.at(destination.from)) ||
        node.state().untrusted_since != ClusterTime{}) {
      continue;
    }
    cluster.checkers().fail("V11", "a restore of " + point + " would overwrite " +
                                       destination.source + ", which that point does not hold");
  }
  world.restores_planned[vm].emplace_back(
      order, SimExpectedDisks{"the restore point " + point,
                              promised_disks(world, *saved, choice, *plan, now),
                              {node.state().config.vms.at(known.name).domain.xml},
                              known.definition.changes});
  ++world.restores_asked[vm];
  return RestoreRequest{known.name, std::move(order)};
}

BackupWorkload::BackupWorkload(SimCluster& cluster)
    : cluster_(cluster),
      world_(cluster.env().world.backups),
      prng_(cluster.options().seed ^ 0x726573746963),
      declared_(!cluster.declarations().repositories.empty()) {
  for (std::uint32_t number = 1; number <= cluster.options().vms; ++number) {
    if (prng_.chance(300)) world_.raw.insert(vm_id(number));
  }
  // With such an index, the memory of a node suffices for only one job.
  if (declared_ && prng_.chance(200)) world_.repositories[kVault].blobs = 10'000'000;
}

void BackupWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  using Act = void (BackupWorkload::*)(Prng&);
  static constexpr std::pair<const char*, Act> kKinds[] = {
      {"repository_fault", &BackupWorkload::repository_fault},
      {"job_faults", &BackupWorkload::job_faults},
      {"interrupt_job", &BackupWorkload::interrupt_job},
      {"command_job", &BackupWorkload::command_job},
      {"command_vm_with_job", &BackupWorkload::command_vm_with_job},
      {"command_restore", &BackupWorkload::command_restore},
      {"bypass_bitmaps", &BackupWorkload::bypass_bitmaps},
      {"repository_node_fault", &BackupWorkload::node_fault},
      {"lose_points", &BackupWorkload::lose_points}};
  for (const auto& kind : kKinds) {
    Prng prng(prng_.next());
    const bool needs_repository = kind.second != &BackupWorkload::job_faults &&
                                  kind.second != &BackupWorkload::interrupt_job &&
                                  kind.second != &BackupWorkload::command_vm_with_job;
    const bool applies =
        declared_ || (!needs_repository && draws_snapshots(cluster_.options().seed));
    if (!applies || prng.chance(300)) continue;
    const SimTime mean = seconds(8 << prng.below(5));
    for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
      schedule.add(at, kind.first, prng.next(), [this, act = kind.second](Prng& own) {
        if (!quiet_) (this->*act)(own);
      });
    }
  }
}

SimNode& BackupWorkload::any_node(Prng& prng) {
  return cluster_.node(static_cast<std::uint32_t>(prng.below(cluster_.options().nodes) + 1));
}

VmId BackupWorkload::any_vm(Prng& prng) const {
  return vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1));
}

const SimJob* BackupWorkload::any_job(Prng& prng) const {
  if (world_.jobs.empty()) return nullptr;
  const auto index = static_cast<std::ptrdiff_t>(prng.below(world_.jobs.size()));
  return &std::next(world_.jobs.begin(), index)->second;
}

// ---- faults ------------------------------------------------------------------------------------

void BackupWorkload::repository_fault(Prng& prng) {
  using enum BackupError;
  static constexpr BackupError kFaults[] = {timed_out,       timed_out,      repository_unreachable,
                                            repository_full, wrong_password, repository_damaged};
  SimRepository& repository = world_.repositories[prng.chance(700) ? kVault : kOffsite];
  repository.fault = kFaults[prng.below(std::size(kFaults))];
  cluster_.env().queue.after(between(prng, seconds(1), seconds(90)),
                             [&repository] { repository.fault.reset(); });
}

void BackupWorkload::node_fault(Prng& prng) {
  using enum BackupError;
  auto& faults = world_.repositories[prng.chance(700) ? kVault : kOffsite].node_faults;
  const NodeId node = any_node(prng).id();
  faults[node] = prng.chance(500) ? repository_missing : wrong_password;
  cluster_.env().queue.after(between(prng, seconds(10), seconds(120)),
                             [&faults, node] { faults.erase(node); });
}

// The vault keeps one point, so that a failed restore can be repeated.
void BackupWorkload::lose_points(Prng& prng) {
  const bool is_vault = prng.chance(600);
  const char* name = is_vault ? kVault : kOffsite;
  const VmId vm = any_vm(prng);
  std::vector<std::string> points;
  for (const SimPoint& point : world_.repositories[name].points[vm]) points.push_back(point.id);
  for (std::size_t i = is_vault ? 1 : 0; i < points.size(); ++i) {
    if (prng.chance(500)) lose_point(cluster_, name, vm, points[i]);
  }
}

void BackupWorkload::job_faults(Prng& prng) {
  const auto share = static_cast<std::uint32_t>(prng.between(50, 900));
  world_.faults = {share, share, share / 20, share, share / 40, share};
  cluster_.env().queue.after(between(prng, seconds(5), seconds(60)),
                             [this] { world_.faults = {}; });
}

void BackupWorkload::bypass_bitmaps(Prng& prng) {
  const VmId vm = any_vm(prng);
  SimWorld& world = cluster_.env().world;
  for (const NodeId id : world.active_on(vm)) {
    world_.bypass(world.host(id).domains.at(vm), prng.below(kSimBlocks));
  }
}

// Random faults of hosts rarely hit a job, so these aim at one.
void BackupWorkload::interrupt_job(Prng& prng) {
  const SimJob* job = any_job(prng);
  if (job == nullptr) return;
  SimNode& node = cluster_.node(job->host);
  const std::uint64_t kind = prng.below(5);
  if (kind < 2 && node.running()) node.kill_daemon();
  if (kind == 2) node.power_off();
  if (kind == 3) node.freeze();
  if (kind == 4) cluster_.partition({{node.id().value}});
  cluster_.env().queue.after(between(prng, seconds(1), seconds(60)), [this, &node, kind] {
    if (quiet_) return;
    if (kind == 2) cluster_.power_back(node.id().value);
    if (kind == 3) node.thaw();
    if (kind == 4) cluster_.heal();
  });
}

// ---- the operator ------------------------------------------------------------------------------

void BackupWorkload::command_job(Prng& prng) {
  using enum BackupJobKind;
  static constexpr BackupJobKind kKinds[] = {backup, backup, backup,       test, prune,
                                             check,  copy,   delete_point, scan};
  const NodeId via = any_node(prng).id();
  if (const SimJob* job = prng.chance(250) ? any_job(prng) : nullptr) {
    cluster_.send(via, CancelBackup{job->request.job});
    return;
  }
  BackupCommand command{.kind = kKinds[prng.below(std::size(kKinds))], .repository = kVault};
  const VmId vm = any_vm(prng);
  if (!is_repository_job(command.kind)) command.vm = name_of(vm);
  if (command.kind == backup && prng.chance(200)) command.point_name = std::to_string(prng.next());
  if (command.kind == delete_point) {
    // The last point stays, so that a failed restore can be repeated.
    const auto& points = world_.repositories[kVault].points[vm];
    if (points.size() < 2) return;
    command.point = points[prng.below(points.size() - 1)].id;
  }
  cluster_.send(via, std::move(command));
}

void BackupWorkload::command_vm_with_job(Prng& prng) {
  using enum VmCommandKind;
  static constexpr VmCommandKind kKinds[] = {start, stop, restart, migrate, migrate};
  const SimJob* job = any_job(prng);
  if (job == nullptr || job->request.vm.name.empty()) return;
  const NodeId via = any_node(prng).id();
  cluster_.send(via, VmCommand{job->request.vm.name, kKinds[prng.below(std::size(kKinds))], false});
}

void BackupWorkload::restore(const SimNode& via, VmId vm, Prng& prng) {
  const auto& points = world_.repositories[kVault].points[vm];
  if (points.empty() || !via.running() || !via.state().config.vms.contains(name_of(vm))) return;
  const SimPoint& point = points[prng.below(points.size())];
  auto request = restore_in_place(cluster_, via, vm, kVault, point.id, prng.chance(400));
  if (!request) return;
  request->discard_writes = prng.chance(300);
  cluster_.send(via.id(), std::move(*request));
}

// Restores the newest point. The operator repairs the disks by other means if that would leave one
// of them partial.
void BackupWorkload::repair(const SimNode& via, VmId vm) {
  const VmState& known = via.state().vms.at(vm);
  if (overlay_blocker(via.state(), vm) && !known.holders.empty()) {
    cluster_.send(via.id(), VmCommand{known.name, VmCommandKind::force_stop, false});
    return;
  }
  const std::set<std::string> partial = partial_disks_of(via.state(), known);
  const SimPoint* newest = world_.repositories[kVault].find(vm, "");
  std::optional<RestoreRequest> request;
  if (newest != nullptr) request = restore_in_place(cluster_, via, vm, kVault, newest->id, false);
  if (!request || !std::ranges::includes(destinations_of(*request->order), partial)) {
    return repair_otherwise(via, vm);
  }
  request->discard_writes = true;
  cluster_.send(via.id(), std::move(*request));
}

void BackupWorkload::repair_otherwise(const SimNode& via, VmId vm) {
  // SiteWorkload repairs the disks that a reprotect has left behind.
  if (cluster_.env().site != nullptr && cluster_.env().site->disk(vm).replica) return;
  const VmState& known = via.state().vms.at(vm);
  for (const std::string& source : partial_disks_of(via.state(), known)) {
    SimDisk& disk = world_.image(source);
    disk = {.data = disk.data, .snapshots = disk.snapshots};
  }
  world_.expected.erase(vm);
  RestoreRequest request{known.name};
  request.discard_writes = true;
  cluster_.send(via.id(), std::move(request));
}

void BackupWorkload::command_restore(Prng& prng) {
  const SimNode& via = any_node(prng);
  const VmId vm = any_vm(prng);
  restore(via, vm, prng);
}

void BackupWorkload::quiet() {
  quiet_ = true;
  world_.faults = {};
  world_.job_time = seconds(2);
  for (auto& [name, repository] : world_.repositories) {
    repository.fault.reset();
    repository.node_faults.clear();
  }
}

void BackupWorkload::unblock() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return;
  const ClusterState& state = best->state();
  for (const auto& [vm, known] : state.vms) {
    if (known.tombstone || known.operation) continue;
    if (!known.disks.restore && !restore_blocker(state, vm, known)) continue;
    const VmRestore unfinished = known.disks.restore.value_or(VmRestore{});
    // A local overlay cannot be merged while another VM keeps its volume on another node.
    const bool stranded =
        unfinished.overlay_node && world_.raw.contains(vm) &&
        resource_blocker(state, known.definition.resources, *unfinished.overlay_node);
    if (desired(known) == DesiredState::unmanaged) {
      relax_admission(cluster_, *best);
      cluster_.send(best->id(), VmCommand{name_of(vm), VmCommandKind::manage, false});
    } else if (stranded || (unfinished.waiting ? check_order(state, vm, unfinished.order)
                                               : restore_blocker(state, vm, known))) {
      repair(*best, vm);
    }
  }
}

void BackupWorkload::clean_up() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return;
  std::vector<VmId> blocked;
  for (const auto& [vm, known] : best->state().vms) {
    if (known.tombstone || !active_on(known)) continue;
    if (restore_blocker(best->state(), vm, known) == notice::disk_partly_restored) {
      blocked.push_back(vm);
    }
  }
  if (blocked.empty()) return;
  for (const VmId& vm : blocked) repair_otherwise(*best, vm);
  cluster_.run_for(seconds(5));
  finish_repairs(cluster_);  // a VM that can start again may also move
}

// ---- the final check ---------------------------------------------------------------------------

std::string BackupWorkload::missing_backup(SimTime since) const {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return "no node is active in a committed view";
  const ClusterState& state = best->state();
  for (const auto& [name, declared] : state.config.vms) {
    const VmId vm = declared.domain.uuid;
    if (backup_policy(state.config, declared) == nullptr || state.vms.at(vm).hold) continue;
    const VmState& known = state.vms.at(vm);
    if (known.restraints.plan != PlanGate::open || !has_disk_to_store(state, vm)) continue;
    // unblock() manages a partly restored VM first, and repairs it only in its next round.
    if (should_run(known) && known.holders.empty() && restore_blocker(state, vm, known)) {
      return name + " is not restored";
    }
    // The disks of a stopped VM cannot be read without its resources.
    if (known.holders.empty() && !known.definition.resources.empty()) continue;
    // The cluster does not resume an unmanaged guest after an I/O error.
    const auto host = active_on(known);
    if (host && known.holders.at(*host).state == DomainState::paused_io_error) continue;
    // With `on_unhealthy: alert`, a guest that has panicked waits for an operator.
    if (host && known.holders.at(*host).state == DomainState::crashed) continue;
    const SimPoint* point = world_.repositories[kVault].find(vm, "");
    if (point == nullptr || point->taken < since) return name + " has no new restore point";
  }
  for (const auto& [id, job] : state.backups.jobs) {
    // A test may wait for memory, and other jobs for a VM that is held or stopped.
    if (!job.run && (job.task.kind == BackupJobKind::test || task_blocker(state, job.task))) {
      continue;
    }
    if (SimTime(best->cluster_time() - job.created) > cluster_.now() - since) {
      return "the job " + id.str() + " is still open";
    }
  }
  for (const auto& [id, host] : cluster_.env().world.hosts()) {
    for (const auto& [vm, guest] : host.domains) {
      if (!state.config.vms.contains(name_of(vm)) || state.untrusted_since != ClusterTime{})
        continue;
      if (guest.state != DomainState::running) continue;  // a paused guest cannot be thawed
      if (guest.frozen_from && *guest.frozen_from < since) return name_of(vm) + " is still frozen";
    }
  }
  return "";
}

void BackupWorkload::check(Prng& /*prng*/) {
  if (!declared_) return;
  // A guest with `quiesce: require` has no backup while its agent does not respond.
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    for (const auto& [vm, guest] : node.host().domains) {
      if (guest.hung) node.prober().set_hung(vm, false);
      if (guest.agent_dead) node.prober().set_agent_dead(vm, false);
    }
  }
  const SimTime since = cluster_.now();
  while (!cluster_.violated() && !missing_backup(since).empty()) {
    if (cluster_.now() > since + kBackupRound) {
      return cluster_.checkers().fail("L1", missing_backup(since));
    }
    unblock();
    undrain_for_jobs(cluster_);
    cluster_.run_for(seconds(10));
  }
}

}  // namespace clusterd::sim

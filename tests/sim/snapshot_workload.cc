#include "tests/sim/snapshot_workload.h"

#include <algorithm>
#include <iterator>

#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/notices/snapshots.h"
#include "tests/sim/volume_workload.h"
#include "tests/sim/volumes.h"

namespace clusterd::sim {
namespace {

constexpr std::uint32_t kVmsWithSnapshots = 3;  // few, so that the commands meet
constexpr std::uint64_t kSnapshotNames = 4;
constexpr SimTime kSnapshotJobsBound = std::chrono::minutes(10);

// Returns whether a job waits for its VM, or for a node that can open the disks of a stopped one.
bool waits_for_operator(const ClusterState& state, const OpId& id, const BackupJob& job) {
  if (job.run) return false;
  const auto runs_before = [&](const auto& other) {
    return other.second.run && other.second.task.vm == job.task.vm;
  };
  if (std::ranges::any_of(state.backups.jobs, runs_before)) return false;
  if (task_blocker(state, job.task)) return true;
  const auto reason = why_waiting(state, id);
  return state.vms.at(*job.task.vm).holders.empty() && reason &&
         *reason != notice::snapshot_vm_starting;
}

}  // namespace

bool draws_snapshots(std::uint64_t seed) {
  return Prng(seed ^ 0x74616773).chance(500);
}

SnapshotCommand snapshot_command(SimCluster& cluster, SnapshotAction action, VmId vm,
                                 const std::string& name) {
  if (action == SnapshotAction::revert) ++cluster.env().world.backups.restores_asked[vm];
  return {action, name_of(vm), name};
}

std::vector<std::string> ready_snapshots(const ClusterState& state, VmId vm) {
  std::vector<std::string> names;
  for (const SnapshotReport& report : report_snapshots(state, vm).snapshots) {
    if (report.state == SnapshotStatus::ready) names.push_back(report.snapshot.name);
  }
  return names;
}

VolumeCommand volume_clone(VmId vm, const DiskSnapshot& snapshot, const std::string& target,
                           const std::string& volume) {
  VolumeCommand command = volume_creation(volume);
  command.order.content.clone = ClonedDisk{name_of(vm), snapshot.name, target, snapshot.id};
  return command;
}

void SnapshotWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  if (!draws_snapshots(cluster_.options().seed)) return;
  Prng prng(cluster_.options().seed ^ 0x726576657274);
  const SimTime mean = std::chrono::seconds(4 << prng.below(4));
  for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
    schedule.add(at, "command_snapshot", prng.next(), [this](Prng& own) {
      if (!quiet_) act(own);
    });
  }
}

void SnapshotWorkload::act(Prng& prng) {
  const std::vector<NodeId> active = cluster_.active_nodes();
  if (active.empty()) return;
  const SimNode& via = cluster_.node(active[prng.below(active.size())]);
  const std::uint64_t number = prng.below(std::min(cluster_.options().vms, kVmsWithSnapshots)) + 1;
  const VmId vm = vm_id(static_cast<std::uint32_t>(number));
  if (via.state().config.storage.contains(kVolumeStorage) && prng.chance(500)) clone(via, vm, prng);
  const std::uint64_t kind = prng.below(10);
  if (kind == 0) {
    for (const auto& [id, task] : via.state().tasks.open) {
      if (task.vm != vm || task.kind < TaskKind::snapshot) continue;
      cluster_.send(via.id(), CancelTask{id, prng.chance(500)});
      return;
    }
    return;
  }
  using enum SnapshotAction;
  const SnapshotAction action = kind < 5 ? create : kind < 8 ? revert : SnapshotAction::remove;
  std::string name = "s" + std::to_string(prng.below(kSnapshotNames));
  const std::vector<std::string> ready = ready_snapshots(via.state(), vm);
  if (action == revert && !ready.empty() && prng.chance(800)) {
    name = ready[prng.below(ready.size())];
  }
  SnapshotCommand command = snapshot_command(cluster_, action, vm, name);
  command.keep_firmware = action == revert && prng.chance(300);
  command.wait = prng.chance(500);
  cluster_.send(via.id(), command);
}

// Each VM has one volume for its clones, which the operator deletes before the next one.
void SnapshotWorkload::clone(const SimNode& via, VmId vm, Prng& prng) {
  const std::string volume = name_of(vm) + "-clone";
  if (via.state().volumes.records.contains({kVolumeStorage, volume})) {
    cluster_.send(via.id(), volume_deletion(volume));
    return;
  }
  std::vector<VolumeCommand> possible;
  for (const SnapshotReport& report : report_snapshots(via.state(), vm).snapshots) {
    for (const auto& [target, disk] : report.snapshot.disks) {
      if (!disk.source.starts_with(kVolumeDirectory)) continue;
      possible.push_back(volume_clone(vm, report.snapshot, target, volume));
    }
  }
  if (!possible.empty()) cluster_.send(via.id(), possible[prng.below(possible.size())]);
}

void SnapshotWorkload::check(Prng& /*prng*/) {
  const SimTime limit = cluster_.now() + kSnapshotJobsBound;
  for (; !cluster_.violated(); cluster_.run_for(std::chrono::seconds(10))) {
    const SimNode* best = cluster_.authority();
    std::string open = "no node is active in a committed view";
    if (best != nullptr) {
      open.clear();
      for (const auto& [id, job] : std::map(best->state().backups.jobs)) {
        if (!is_snapshot_job(job.task.kind)) continue;
        open = "the job " + id.str() + " is still open";
        if (waits_for_operator(best->state(), id, job)) cluster_.send(best->id(), CancelTask{{id}});
      }
      if (open.empty()) return cluster_.checkers().check_ready_snapshots(best->id());
    }
    if (cluster_.now() > limit) return cluster_.checkers().fail("L1", open);
  }
}

}  // namespace clusterd::sim

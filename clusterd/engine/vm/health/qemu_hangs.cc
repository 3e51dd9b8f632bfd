#include "clusterd/engine/vm/health/qemu_hangs.h"

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/model/config/block_heartbeats.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/qemu_hangs.h"

namespace clusterd {
namespace {

bool has_unresponsive_need(const VmState& vm, NodeId node) {
  return std::ranges::any_of(vm.readiness.unready.get(node), [](const NeedProblem& problem) {
    return problem.cause == CheckCause::timeout || problem.cause == CheckCause::unreachable;
  });
}

// A hung QEMU cannot report its own I/O any more, so that of the other guests counts too.
bool may_storage_hang_qemu(const ClusterState& state, const VmId& id, const NodeBoot& host) {
  const VmState& vm = state.vms.at(id);
  if (watched_disks(state, id)->qemu_in_io) return true;
  if (has_unresponsive_need(vm, host.node)) return true;
  if (vm_storage().held_io(state, vm, host.node)) return true;
  for (const auto& [name, storage] : state.nodes.at(host.node).storages) {
    if (storage.lost) return true;
  }
  for (const auto& [other, guest] : state.vms.on(host.node)) {
    const auto held = guest.holders.find(host);
    if (held == guest.holders.end()) continue;
    // Nothing resumes an unmanaged guest, so it stays paused after the fault has ended.
    const bool managed = desired(guest) != DesiredState::unmanaged;
    if (managed && held->second.state == DomainState::paused_io_error) return true;
    for (const auto& [name, disk] : current_disks(state, other)) {
      if (disk.io == DiskIo::hung || (disk.io == DiskIo::failing && other == id)) return true;
    }
  }
  return false;
}

// QEMU waits for a network disk in user space, and such a disk is rarely checked. Only heartbeats
// would show its outage in time.
bool has_unwatched_network_disk(const ClusterState& state, const VmId& id, NodeId node) {
  const VmState& vm = state.vms.at(id);
  for (const auto& [name, path] : heartbeat_storages(state, node)) {
    const bool is_declared = state.config.cluster.storage_heartbeats.contains(name);
    if (is_declared && uses_storage(state, vm, name)) return false;
  }
  const auto is_unwatched = [&](const Need& disk) {
    const auto& reported = state.nodes.at(node).storages;
    const auto pool = reported.find(rbd_storage(disk));
    return pool == reported.end() || !pool->second.problem.empty();
  };
  const auto is_rbd = [&](const auto& disk) {
    return disk.second.client && is_unwatched(disk.second.client->disk);
  };
  const auto is_remote = [&](const auto& need) {
    return need.second.kind == NeedKind::network_disk && is_unwatched(need.second);
  };
  return std::ranges::any_of(current_disks(state, id), is_rbd) ||
         std::ranges::any_of(needs_of(state, vm), is_remote);
}

}  // namespace

std::optional<Notice> qemu_hang_blocker(const ClusterState& state, const VmId& id,
                                        const NodeBoot& host) {
  if (may_storage_hang_qemu(state, id, host)) {
    return notice::qemu_hang_storage_suspect(node_name(state, host.node));
  }
  if (!state.nodes.at(host.node).facts.problem.empty()) {
    return notice::qemu_hang_libvirt_suspect(node_name(state, host.node));
  }
  const bool captured = std::ranges::any_of(state.backups.jobs, [&](const auto& entry) {
    const BackupJob& job = entry.second;
    const bool uses_qemu = job.task.kind == BackupJobKind::backup || is_snapshot_job(job.task.kind);
    return job.run && uses_qemu && job.task.vm == id;
  });
  if (captured || state.vms.at(id).holders.at(host).migrating_out) {
    return notice::qemu_hang_during_job();
  }
  // Declared checks restart a guest that does not respond, even without that evidence.
  if (health_policy(state, state.vms.at(id)) == nullptr &&
      has_unwatched_network_disk(state, id, host.node)) {
    return notice::qemu_hang_storage_unverified();
  }
  return std::nullopt;
}

bool QemuHangs::update(StepContext& context, const ReplicaIndex::Vm& vm, bool stop_begun) {
  // QEMU is not watched during an operation, and may recover if the stop is delayed.
  constexpr Duration kEvidenceLifetime{10000};
  const ClusterState& state = context.state();
  const auto& operation = vm.state->operation;
  if (operation && operation->cause == Cause::unhealthy && has_timed_out(vm.id) &&
      (stop_begun || context.cluster_now() < operation->since + kEvidenceLifetime)) {
    return true;
  }
  const bool runs = vm.held != nullptr && vm.held->state == DomainState::running;
  if (!runs || operation || desired(*vm.state) != DesiredState::running ||
      active_on(*vm.state) != context.self_boot() || !is_qemu_hung(state, vm.id)) {
    hangs_.erase(vm.id);
    return false;
  }
  Hang& hang = hangs_[vm.id];
  if (qemu_hang_blocker(state, vm.id, context.self_boot())) {
    hang = {};
    return true;
  }
  if (!hang.unexplained_since) hang.unexplained_since = context.now();
  const Instant due =
      *hang.unexplained_since + (context.timers().qemu_hang_timeout - kQemuHangDetection);
  hang.timed_out = context.now() >= due;
  if (!hang.timed_out) context.wake_at(due);
  return true;
}

void QemuHangs::prune(const ClusterState& state) {
  std::erase_if(hangs_, [&](const auto& hang) { return !state.vms.contains(hang.first); });
}

std::optional<HealthStatus> QemuHangs::status(const VmId& vm) const {
  if (has_timed_out(vm)) return HealthStatus{Health::unhealthy, notice::qemu_hang_timed_out()};
  if (hangs_.contains(vm)) return HealthStatus{Health::suspect, std::nullopt};
  return std::nullopt;
}

bool QemuHangs::has_timed_out(const VmId& vm) const {
  const auto found = hangs_.find(vm);
  return found != hangs_.end() && found->second.timed_out;
}

}  // namespace clusterd

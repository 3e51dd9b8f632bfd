#include "clusterd/engine/vm/disks/disk_state.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/engine/vm/nfs/nfs_status.h"
#include "clusterd/notices/disks.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

std::optional<Notice> io_notice(const std::string& vm, const std::string& disk,
                                const std::string& node, DiskIo io) {
  switch (io) {
    case DiskIo::ok:
      break;
    case DiskIo::failing:
      return notice::disk_io_failing(vm, disk, node);
    case DiskIo::hung:
      return notice::disk_io_hung(vm, disk, node);
  }
  return std::nullopt;
}

std::optional<Notice> lock_notice(const std::string& vm, const std::string& disk,
                                  const DiskStatus& status) {
  switch (status.lock) {
    case DiskLock::none:
    case DiskLock::removable:
    case DiskLock::leased:
      if (status.problem.empty()) break;
      return notice::hung_io_undetectable(vm, disk, status.problem);
    case DiskLock::unidentified:
      if (status.problem.empty()) break;
      return notice::rbd_client_unidentified(vm, disk, status.problem);
    case DiskLock::denied:
      return notice::rbd_blocklist_denied(vm, disk);
    case DiskLock::permanent:
      return notice::nfs_lock_permanent(vm, disk);
  }
  return std::nullopt;
}

DiskIo io_of(const DiskStatuses& disks, const std::string& name) {
  const auto found = disks.find(name);
  return found == disks.end() ? DiskIo::ok : found->second.io;
}

// Returns the record of the VM's current QEMU process, or nullptr if there is none.
const WatchedDisks* current_record(const ClusterState& state, const VmId& id) {
  const WatchedDisks* logged = watched_disks(state, id);
  if (logged == nullptr) return nullptr;
  const VmState& vm = state.vms.at(id);
  return logged->generation == vm.generation && active_on(vm) == logged->host ? logged : nullptr;
}

}  // namespace

const WatchedDisks* watched_disks(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  return vm == state.vms.end() || !vm->second.disks.watched ? nullptr : &*vm->second.disks.watched;
}

std::optional<Notice> on(ApplyContext& entry, const ReportDisks& body) {
  ClusterState& state = entry.state;
  const auto host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return notice::unknown_vm(body.vm.str());
  VmState& vm = found->second;
  // R34: the clients of a QEMU that a start has created must not be removed by that start.
  if (body.generation != vm.generation || !may_report_disks(vm, *host)) {
    return notice::report_during_operation(vm.name);
  }
  const DiskStatuses before = current_disks(state, body.vm);
  for (const auto& [name, disk] : body.disks) {
    if (disk.io == io_of(before, name)) continue;
    if (auto problem = io_notice(vm.name, name, node_name(state, host->node), disk.io)) {
      record(state, EventKind::storage, host->node, body.vm, std::move(*problem));
    }
  }
  for (const auto& [name, disk] : before) {
    if (disk.io == DiskIo::ok || io_of(body.disks, name) != DiskIo::ok) continue;
    record(state, EventKind::storage, host->node, body.vm, notice::disk_io_restored(vm.name, name));
    if (disk.io == DiskIo::hung) state.nodes.at(host->node).storage_recovered_at = state.time;
  }
  if (body.qemu_hung != is_qemu_hung(state, body.vm)) {
    record(state, body.qemu_hung ? EventKind::vm_unhealthy : EventKind::vm_healthy, host->node,
           body.vm,
           body.qemu_hung ? notice::qemu_hung(vm.name, node_name(state, host->node))
                          : notice::qemu_responds_again(vm.name));
  }
  WatchedDisks& logged = vm.disks.watched ? *vm.disks.watched : vm.disks.watched.emplace();
  logged.qemu_hung = body.qemu_hung;
  logged.qemu_in_io = body.qemu_in_io;
  logged.host = *host;
  logged.generation = body.generation;
  logged.disks = body.disks;
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const LocksReleased& body) {
  ClusterState& state = entry.state;
  if (!sending_member(entry)) return notice::sender_not_member();
  if (watched_disks(state, body.vm) == nullptr) return notice::unknown_vm(body.vm.str());
  VmState& vm = state.vms.at(body.vm);
  WatchedDisks& disks = *vm.disks.watched;
  if (body.op <= disks.released_by) return std::nullopt;
  const std::string& name = vm.name;
  if (!body.blocklisted.empty()) {
    record(state, EventKind::storage, entry.sender, body.vm,
           notice::rbd_lock_released(name, node_name(state, entry.sender), body.blocklisted));
  }
  // A start may be repeated every few seconds.
  const bool repeated =
      !disks.release_problem.empty() && state.time - disks.released_at < kReleaseAlarm;
  if (!body.problem.empty() && !repeated) {
    record(state, EventKind::alarm, entry.sender, body.vm,
           notice::rbd_release_failed(name, body.problem));
  }
  disks.released_by = body.op;
  disks.released_at = state.time;
  disks.release_problem = body.problem;
  return std::nullopt;
}

bool may_report_disks(const VmState& vm, const NodeBoot& host) {
  const auto held = vm.holders.find(host);
  return !vm.operation && held != vm.holders.end() && is_active(held->second.state);
}

const DiskStatuses& current_disks(const ClusterState& state, const VmId& id) {
  static const DiskStatuses kNone;
  const WatchedDisks* logged = current_record(state, id);
  return logged != nullptr ? logged->disks : kNone;
}

bool is_qemu_hung(const ClusterState& state, const VmId& id) {
  const WatchedDisks* logged = current_record(state, id);
  return logged != nullptr && logged->qemu_hung;
}

std::optional<Duration> lock_lease(const ClusterState& state, const VmId& id) {
  Duration longest{0};
  const WatchedDisks* logged = current_record(state, id);
  if (logged == nullptr) return longest;
  for (const auto& [name, disk] : logged->disks) {
    if (disk.lock == DiskLock::permanent) return std::nullopt;
    if (disk.lock == DiskLock::leased && forecast_nfs_lock(state, logged->host, disk).is_released) {
      continue;
    }
    longest = std::max(longest, disk.lease);
  }
  return longest;
}

void add_nfs_forecasts(const ClusterState& state, const VmId& id, const FlatSet<NodeId>& down,
                       std::vector<Notice>& forecasts) {
  const WatchedDisks* logged = current_record(state, id);
  if (logged == nullptr) return;
  for (const auto& [name, disk] : logged->disks) {
    if (disk.lock != DiskLock::leased) continue;
    Notice text = forecast_nfs_lock(state, logged->host, disk, down).text;
    if (std::ranges::find(forecasts, text) == forecasts.end()) forecasts.push_back(std::move(text));
  }
}

void report_disks(const ClusterState& state, const VmId& id, ClusterTime now, VmReport& report) {
  const WatchedDisks* logged = watched_disks(state, id);
  if (logged == nullptr) return;
  VmReport::Disks& disks = report.disks;
  disks.lock_lease = lock_lease(state, id);
  add_nfs_forecasts(state, id, {}, disks.nfs_locks);
  const std::string node = node_name(state, logged->host.node);
  for (const auto& [name, disk] : current_disks(state, id)) {
    if (auto io = io_notice(report.name, name, node, disk.io)) disks.io_problems.push_back(*io);
    if (auto lock = lock_notice(report.name, name, disk)) disks.lock_problems.push_back(*lock);
  }
  const std::string& failure = logged->release_problem;
  if (!failure.empty() && now - logged->released_at < kReleaseAlarm) {
    disks.lock_problems.push_back(notice::rbd_release_failed(report.name, failure));
  }
  std::vector<Notice> reasons = disks.io_problems;
  if (is_qemu_hung(state, id)) reasons.push_back(notice::qemu_hung(report.name, node));
  if (reasons.empty() || report.state != VmStatus::running) return;
  report.health = Health::unhealthy;
  if (report.reason) reasons.push_back(*report.reason);
  report.reason = reasons.size() == 1 ? reasons.front() : notice::several_reasons(reasons);
}

void report_disk_alarms(StatusReport& report) {
  for (const VmReport& vm : report.vms) {
    for (const auto* problems : {&vm.disks.io_problems, &vm.disks.lock_problems}) {
      report.alarms.insert(report.alarms.end(), problems->begin(), problems->end());
    }
  }
}

}  // namespace clusterd

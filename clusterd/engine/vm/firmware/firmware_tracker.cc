#include "clusterd/engine/vm/firmware/firmware_tracker.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/vm_names.h"
#include "clusterd/engine/vm/firmware/records.h"

namespace clusterd {
namespace {

constexpr std::array kFileSets{FileSet::firmware, FileSet::snapshots};

bool needs_logging(const VmState& vm, const NodeBoot& self, const ReportFirmware& report) {
  const FirmwareState& logged = replicated_files(vm, report.set);
  switch (firmware_role(vm, self, report.set)) {
    case FirmwareRole::none:
      break;
    case FirmwareRole::offers:
      return std::ranges::any_of(report.files, [&](const auto& entry) {
        return is_newer(logged, entry.first, entry.second);
      });
    case FirmwareRole::owns:
      return logged.node != self.node || logged.report != report_digest(report);
  }
  return false;
}

FirmwarePaths paths_of(const FirmwareFiles& files) {
  FirmwarePaths paths;
  for (const auto& [kind, file] : files) paths[kind] = file.path;
  return paths;
}

}  // namespace

Instant FirmwareTracker::Followed::allowed_at() const {
  return paid_until - kFirmwareInterval * kFirmwareBurst;
}

void FirmwareTracker::Followed::capture_by(Instant at) {
  due = std::min(due.value_or(at), at);
}

void FirmwareTracker::on(StepContext& context, const FirmwareCaptured& event) {
  constexpr Duration kFirstRetry{2000};
  constexpr Duration kLastRetry{300000};
  const auto found = followed_.find({event.vm, event.set});
  if (found == followed_.end() || found->second.query != event.query_id) return;
  Followed& followed = found->second;
  followed.query.reset();
  pending_.insert(found->first);
  followed.unfinished = event.unfinished;
  if (event.unfinished) {
    followed.paid_until = followed.paid_until - kFirmwareInterval;  // a long migration is no burst
    followed.capture_by(context.now() + kFirstRetry);
    if (event.files.empty() && event.problem.empty()) return;
  }
  followed.report = {event.vm, event.files, event.problem, followed.was_limited, event.set};
  if (followed.flushed) return;
  if (event.problem.empty()) {
    followed.paths = paths_of(event.files);
    followed.failures = 0;
  } else {
    followed.capture_by(context.now() + backoff(kFirstRetry, kLastRetry, ++followed.failures));
  }
  // If the guest has stopped writing, one more capture ends the `delayed` condition.
  if (followed.was_limited) followed.capture_by(context.now() + kFirmwareInterval);
}

void FirmwareTracker::on(StepContext& context, const FirmwareChanged& event) {
  if (event.set == FileSet::snapshots && with_snapshots_.insert(event.vm).second) {
    changed_.add(event.vm);
  }
  const auto found = followed_.find({event.vm, event.set});
  if (found == followed_.end() || found->second.flushed) return;
  Followed& followed = found->second;
  const Instant settled = context.now() + kFirmwareSettleTime;
  if (followed.allowed_at() > settled) followed.limited = true;
  followed.capture_by(settled);
  pending_.insert(found->first);
}

void FirmwareTracker::on(StepContext& context, const FirmwareKeysChanged&) {
  for (auto& [key, followed] : followed_) {
    followed.capture_by(context.now() + kFirmwareSettleTime);
    pending_.insert(key);
  }
}

void FirmwareTracker::on_state_replaced() {
  // The new state may lack a report that was logged in the old one.
  followed_.clear();
  copies_.clear();
  changed_ = VmScope::all();
}

void FirmwareTracker::reconcile(StepContext& context) {
  if (!context.follows_log()) return;
  const auto& vms = context.state().vms;
  const VmScope scope = changed_.take();
  scope.for_each(vms, [&](const VmId& id, const VmState& vm) {
    if (!vm.firmware.files.empty()) copies_[id] = without_content(vm.firmware.files);
    for (const FileSet set : kFileSets) examine(context, {id, set}, vm);
  });
  if (!scope.empty()) {
    std::erase_if(followed_, [&](const auto& entry) { return !vms.contains(entry.first.vm); });
  }
  for (const VmId& id : scope.deleted(vms, copies_)) {
    context.emit(ForgetFirmware{id, std::move(copies_.extract(id).mapped())});
  }
  for (auto id = pending_.begin(); id != pending_.end();) {
    const auto followed = followed_.find(*id);
    if (followed != followed_.end()) advance(context, *id, followed->second);
    const bool idle =
        followed == followed_.end() || (!followed->second.due && !followed->second.report);
    id = idle ? pending_.erase(id) : std::next(id);
  }
}

bool FirmwareTracker::flush(StepContext& context, const VmId& id) {
  const bool firmware_logged = flush_set(context, {id, FileSet::firmware});
  return flush_snapshots(context, id) && firmware_logged;
}

bool FirmwareTracker::flush_snapshots(StepContext& context, const VmId& id) {
  return flush_set(context, {id, FileSet::snapshots});
}

bool FirmwareTracker::has_files(const ClusterState& state, const Key& key) const {
  const VmState& vm = state.vms.at(key.vm);
  if (key.set == FileSet::firmware) return has_firmware(state, vm);
  return has_snapshots(vm) || with_snapshots_.contains(key.vm);
}

bool FirmwareTracker::flush_set(StepContext& context, const Key& key) {
  const VmState& vm = context.state().vms.at(key.vm);
  if (firmware_role(vm, context.self_boot(), key.set) == FirmwareRole::none) return true;
  if (!has_files(context.state(), key)) return true;
  Followed& followed = followed_[key];
  if (followed.flushed != vm.generation) {
    followed.flushed = vm.generation;
    followed.limited = false;
    const FirmwareState& logged = replicated_files(vm, key.set);
    if (followed.paths.empty() && logged.node == context.self().node) {
      followed.paths = paths_of(logged.files);
    }
    capture(context, key, followed);  // replaces one that began while the guest could still write
  }
  advance(context, key, followed);
  return !followed.query && !followed.report;
}

void FirmwareTracker::on_active(const VmId& id) {
  for (const FileSet set : kFileSets) {
    const auto found = followed_.find({id, set});
    if (found == followed_.end() || !found->second.flushed) continue;
    followed_.erase(found);
    changed_.add(id);
  }
}

void FirmwareTracker::examine(StepContext& context, const Key& key, const VmState& vm) {
  const FirmwareRole role = firmware_role(vm, context.self_boot(), key.set);
  if (role == FirmwareRole::none) followed_.erase(key);
  // Only flush() makes an offer.
  if (role != FirmwareRole::owns || !has_files(context.state(), key)) return;
  const auto [entry, is_new] = followed_.try_emplace(key);
  Followed& followed = entry->second;
  if (is_new || (followed.unfinished && !followed.flushed && !vm.operation)) {
    followed.capture_by(context.now());
    pending_.insert(key);
  }
}

void FirmwareTracker::advance(StepContext& context, const Key& key, Followed& followed) {
  if (followed.report) {
    if (needs_logging(context.state().vms.at(key.vm), context.self_boot(), *followed.report)) {
      // The next capture waits, because an earlier report that is still in flight could otherwise
      // replace a later one that seemed to need no entry.
      context.propose(*followed.report);
      return;
    }
    followed.report.reset();
  }
  if (followed.query || !followed.due) return;
  const Instant at = std::max(*followed.due, followed.allowed_at());
  if (context.now() < at) return context.wake_at(at);
  capture(context, key, followed);
}

void FirmwareTracker::capture(StepContext& context, const Key& key, Followed& followed) {
  const ClusterState& state = context.state();
  const VmState& vm = state.vms.at(key.vm);
  followed.due.reset();
  followed.query = context.next_query_id();
  followed.was_limited = std::exchange(followed.limited, false);
  followed.paid_until = std::max(followed.paid_until, context.now()) + kFirmwareInterval;
  // V17: a restore has written the UEFI variables under the new name, unlike the last run.
  const bool is_restored = vm.operation && vm.operation->kind == VmOpKind::restore_finish;
  if (is_restored && !vm.live.domain_name.empty()) followed.paths.clear();
  CaptureFirmware request{
      key.vm, *followed.query, !followed.flushed, followed.paths, domain_name_of(vm), {}, key.set};
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (key.set == FileSet::snapshots) {
    request.logged = vm.disks.snapshots.files;
    request.lineage = vm.disks.run_lineage;
  } else if (request.paths.empty() && declaration != nullptr) {
    request.xml = state.config.domain_xml.at(declaration->domain.xml).text();
  }
  context.emit(std::move(request));
}

}  // namespace clusterd

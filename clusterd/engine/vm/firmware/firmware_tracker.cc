#include "clusterd/engine/vm/firmware/firmware_tracker.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/vm/firmware/records.h"

namespace clusterd {
namespace {

bool needs_logging(const VmState& vm, const NodeBoot& self, const ReportFirmware& report) {
  switch (firmware_role(vm, self)) {
    case FirmwareRole::none:
      break;
    case FirmwareRole::offers:
      return std::ranges::any_of(report.files, [&](const auto& entry) {
        return is_newer(vm.firmware, entry.first, entry.second);
      });
    case FirmwareRole::owns:
      return vm.firmware.node != self.node || vm.firmware.report != report_digest(report);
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
  const auto found = followed_.find(event.vm);
  if (found == followed_.end() || found->second.query != event.query_id) return;
  Followed& followed = found->second;
  followed.query.reset();
  pending_.insert(event.vm);
  followed.report = {event.vm, event.files, event.problem, followed.was_limited};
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
  const auto found = followed_.find(event.vm);
  if (found == followed_.end() || found->second.flushed) return;
  Followed& followed = found->second;
  const Instant settled = context.now() + kFirmwareSettleTime;
  if (followed.allowed_at() > settled) followed.limited = true;
  followed.capture_by(settled);
  pending_.insert(event.vm);
}

void FirmwareTracker::on(StepContext& context, const FirmwareKeysChanged&) {
  for (auto& [id, followed] : followed_) {
    followed.capture_by(context.now() + kFirmwareSettleTime);
    pending_.insert(id);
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
  scope.for_each(vms, [&](const VmId& id, const VmState& vm) { examine(context, id, vm); });
  scope.erase_deleted(vms, followed_);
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
  const VmState& vm = context.state().vms.at(id);
  if (firmware_role(vm, context.self_boot()) == FirmwareRole::none) return true;
  if (!has_firmware(context.state(), vm)) return true;
  Followed& followed = followed_[id];
  if (followed.flushed != vm.generation) {
    followed.flushed = vm.generation;
    followed.limited = false;
    if (followed.paths.empty() && vm.firmware.node == context.self().node) {
      followed.paths = paths_of(vm.firmware.files);
    }
    capture(context, id, followed);  // replaces one that began while the guest could still write
  }
  advance(context, id, followed);
  return !followed.query && !followed.report;
}

void FirmwareTracker::on_active(const VmId& id) {
  const auto found = followed_.find(id);
  if (found == followed_.end() || !found->second.flushed) return;
  followed_.erase(found);
  changed_.add(id);
}

void FirmwareTracker::examine(StepContext& context, const VmId& id, const VmState& vm) {
  if (!vm.firmware.files.empty()) copies_[id] = without_content(vm.firmware.files);
  const FirmwareRole role = firmware_role(vm, context.self_boot());
  if (role == FirmwareRole::none) followed_.erase(id);
  // Only flush() makes an offer.
  if (role == FirmwareRole::owns && !followed_.contains(id) && has_firmware(context.state(), vm)) {
    followed_[id].capture_by(context.now());
    pending_.insert(id);
  }
}

void FirmwareTracker::advance(StepContext& context, const VmId& id, Followed& followed) {
  if (followed.report) {
    if (needs_logging(context.state().vms.at(id), context.self_boot(), *followed.report)) {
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
  capture(context, id, followed);
}

void FirmwareTracker::capture(StepContext& context, const VmId& id, Followed& followed) {
  const ClusterState& state = context.state();
  const VmState& vm = state.vms.at(id);
  followed.due.reset();
  followed.query = context.next_query_id();
  followed.was_limited = std::exchange(followed.limited, false);
  followed.paid_until = std::max(followed.paid_until, context.now()) + kFirmwareInterval;
  CaptureFirmware request{id, *followed.query, !followed.flushed, followed.paths, vm.name, {}};
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (request.paths.empty() && declaration != nullptr) {
    request.xml = state.config.domain_xml.at(declaration->domain.xml).text();
  }
  context.emit(std::move(request));
}

}  // namespace clusterd

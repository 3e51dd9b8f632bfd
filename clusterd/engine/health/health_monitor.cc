#include "clusterd/engine/health/health_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/core/queries.h"
#include "clusterd/engine/health/io_errors.h"
#include "clusterd/engine/health/probe_exclusions.h"
#include "clusterd/notices/health.h"

namespace clusterd {

void HealthMonitor::on(StepContext&, const GuestChecked& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end() || found->second.number != event.watch) return;
  record_check(found->second, event);
}

void HealthMonitor::on(StepContext& context, const GuestRepaired& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end() || found->second.number != event.watch) return;
  GuestWatch& watch = found->second;
  if (watch.repair != Repair::running) return;
  watch.repair = Repair::tried;
  context.log(event.ok ? notice::repair_command_succeeded(watch.name, event.detail)
                       : notice::repair_command_failed(watch.name, event.detail));
  // The repair may have helped, so each check must reach its failure threshold again.
  for (auto& [name, check] : watch.checks) check.failures = 0;
}

void HealthMonitor::on(StepContext& context, const GuestRebooted& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end()) return;
  GuestWatch& watch = found->second;
  watch.number = next_watch_++;  // discards the results of checks that began before the reboot
  record_reboot(watch, context.now());
  std::string& reason = reboot_reasons_[event.vm];
  if (!event.reason.empty()) reason = event.reason;
  context.emit(WatchGuest{event.vm, watch.name, watch.number, watch.policy});
}

void HealthMonitor::on(StepContext&, const GuestResumed& event) {
  const auto found = paused_.find(event.vm);
  if (found != paused_.end()) found->second.resuming = false;
}

bool HealthMonitor::reconcile(StepContext& context, bool inputs_changed,
                              const HasBegun& has_begun) {
  if (!context.synced()) return false;
  if (!inputs_changed && (!next_evaluation_ || context.now() < *next_evaluation_)) {
    if (next_evaluation_) context.wake_at(*next_evaluation_);
    return false;
  }
  next_evaluation_.reset();
  update_watches(context, has_begun);
  bool changed = false;
  for (auto& [id, watch] : watches_) changed = evaluate(context, id, watch) || changed;
  resume_paused_guests(context);
  return changed;
}

const GuestWatch* HealthMonitor::find_watch(const VmId& vm) const {
  const auto found = watches_.find(vm);
  return found == watches_.end() ? nullptr : &found->second;
}

bool HealthMonitor::is_resuming(const VmId& vm) const {
  const auto found = paused_.find(vm);
  return found != paused_.end() && found->second.resuming;
}

bool HealthMonitor::try_last_resume(StepContext& context, const VmId& id, const VmState& vm) {
  constexpr Duration kReactionTime{2000};
  PausedGuest& guest = paused_[id];
  if (!guest.last_attempt) {
    guest.last_attempt = context.now();
    if (vm.holders.size() == 1) resume(context, id, guest);
  }
  const Instant end = *guest.last_attempt + kReactionTime;
  if (context.now() < end) {
    context.wake_at(end);
    return false;
  }
  guest.last_attempt.reset();
  return true;
}

std::optional<Notice> HealthMonitor::recovery(const VmId& id, Cause cause) const {
  const DomainState domain = domains_.domains().at(id).state;
  if (cause == Cause::io_error) {
    if (domain == DomainState::paused_io_error) return std::nullopt;
    return notice::guest_disk_recovered();
  }
  const GuestWatch* watch = find_watch(id);
  const bool unhealthy = watch != nullptr && watch->status.health == Health::unhealthy;
  if (unhealthy || domain == DomainState::crashed) return std::nullopt;
  return notice::guest_recovered_before_stop();
}

DiagnosticsRequest HealthMonitor::diagnostics(const VmId& id, const VmState& vm) const {
  const CachedDomain& domain = domains_.domains().at(id);
  DiagnosticsRequest request{vm.name, pause_reason(domain.state), {}, false};
  const GuestWatch* watch = find_watch(id);
  if (watch == nullptr) return request;
  const auto agent = watch->checks.find(kAgentCheck);
  request.agent = agent == watch->checks.end() ? domain.agent : agent->second.failures == 0;
  if (!request.summary) request.summary = watch->status.reason;
  request.checks = failing_checks(*watch);
  // Skip the memory dump for I/O errors: the fault is outside the guest.
  if (vm.operation->cause == Cause::unhealthy) request.memory_dump = watch->policy.memory_dump;
  return request;
}

void HealthMonitor::update_watches(StepContext& context, const HasBegun& has_begun) {
  const std::size_t first_effect = context.effects().size();
  auto next = watches_.begin();  // the watches and the index are both sorted by id
  const auto unwatch = [&] {
    context.emit(UnwatchGuest{next->first});
    next = watches_.erase(next);
  };
  for (const ReplicaIndex::Vm& vm : context.index().vms) {
    if (vm.health == nullptr || !should_watch(vm, has_begun)) continue;
    while (next != watches_.end() && next->first < vm.id) unwatch();
    if (next == watches_.end() || next->first != vm.id) {
      begin_watch(context, vm, *vm.health);
    } else if (const HealthPolicy& before = (next++)->second.policy; before != *vm.health) {
      begin_watch(context, vm, HealthPolicy(before));  // a copy, because the watch is overwritten
    }
  }
  while (next != watches_.end()) unwatch();
  if (watches_.empty()) return;
  ExcludeFromProbes exclusions = hosts_excluded_from_probes(context.state().config);
  if (exclusions == exclusions_) return;
  exclusions_ = exclusions;
  context.emit_at(first_effect, std::move(exclusions));  // before any WatchGuest
}

// A guest is watched while it runs, should run and has no open operation. It stays watched until a
// stop for bad health begins, because it may still recover. `vm.held` must be set.
bool HealthMonitor::should_watch(const ReplicaIndex::Vm& vm, const HasBegun& has_begun) const {
  const CachedDomain* domain = domains_.find(vm.id);
  const bool runs = domain != nullptr && vm.held->state == DomainState::running &&
                    domain->state == DomainState::running;
  const auto& operation = vm.state->operation;
  const bool stop_pending = operation && operation->kind == VmOpKind::stop &&
                            operation->cause == Cause::unhealthy && !has_begun(operation->id);
  const bool busy = operation && !stop_pending;
  return runs && !busy && desired(*vm.state) == DesiredState::running;
}

// `before` is the policy under which the guest's checks have passed so far.
void HealthMonitor::begin_watch(StepContext& context, const ReplicaIndex::Vm& vm,
                                const HealthPolicy& before) {
  GuestWatch& watch = watches_[vm.id];
  watch = GuestWatch{};
  watch.number = next_watch_++;
  watch.name = vm.state->name;
  watch.policy = *vm.health;
  watch.since = context.now();
  watch.status = watch.inherited = HealthStatus{vm.held->health, vm.held->health_reason};
  for (const std::string& name : vm.held->passed_checks) {
    if (is_same_check(name, before, watch.policy)) watch.checks[name].has_passed = true;
  }
  context.emit(WatchGuest{vm.id, watch.name, watch.number, watch.policy});
}

bool HealthMonitor::evaluate(StepContext& context, const VmId& id, GuestWatch& watch) {
  // A guest that has been healthy for this long may be repaired again.
  constexpr Duration kRepairCooldown{600000};
  HealthEvaluation evaluation = evaluate_health(watch, context.now());
  if (evaluation.next) evaluate_at(context, *evaluation.next);
  HealthStatus& status = evaluation.status;
  if (const auto reboot = reboot_reasons_.find(id); reboot != reboot_reasons_.end()) {
    if (status.health != Health::booting) {
      reboot_reasons_.erase(reboot);
    } else if (reboot->second.empty()) {
      status.reason.reset();
    } else {
      status.reason = notice::external_message(reboot->second);
    }
  }
  if (status.health == Health::unhealthy && !watch.policy.repair.empty() && context.may_act() &&
      context.state().is_armed()) {
    if (watch.repair == Repair::untried) {
      watch.repair = Repair::running;
      context.log(notice::repair_command_started(watch.name, status.reason));
      context.emit(RepairGuest{id, watch.number});
    }
    if (watch.repair == Repair::running) {
      status = HealthStatus{Health::suspect, notice::repair_command_running(status.reason)};
    }
  }
  if (status.health != Health::healthy) {
    watch.healthy_since = context.now();
  } else if (watch.repair == Repair::tried &&
             context.now() - watch.healthy_since >= kRepairCooldown) {
    watch.repair = Repair::untried;
  }
  const bool changed = status.health != watch.status.health;
  watch.status = std::move(status);
  return changed;
}

// Resuming is the only way to learn that a disk works again: QEMU repeats the failed request, and
// pauses the guest again if it still fails.
void HealthMonitor::resume_paused_guests(StepContext& context) {
  const ClusterState& state = context.state();
  const Instant now = context.now();
  const bool allowed = context.may_execute() && state.is_armed();
  for (const ReplicaIndex::Vm& row : context.index().vms) {
    const CachedDomain* domain = row.held != nullptr ? domains_.find(row.id) : nullptr;
    if (domain == nullptr || domain->state != DomainState::paused_io_error) continue;
    const VmState& vm = *row.state;
    const bool resumable = vm.holders.size() == 1 && !vm.operation &&
                           desired(vm) == DesiredState::running &&
                           on_io_error(state, vm) != OnIoError::alert;
    if (!resumable) continue;
    PausedGuest& guest = paused_[row.id];
    if (guest.resuming) continue;
    const bool new_fault = guest.delay == Duration(0) || now - guest.next_resume > kMaxResumeDelay;
    if (new_fault) guest = PausedGuest{now + kFirstResumeDelay, kFirstResumeDelay, false, {}};
    guest.last_attempt.reset();
    if (allowed && now >= guest.next_resume) {
      guest.delay = std::min(guest.delay * 2, kMaxResumeDelay);
      guest.next_resume = now + guest.delay;
      resume(context, row.id, guest);
    }
    evaluate_at(context, std::max(guest.next_resume, now + Duration(1000)));
  }
  std::erase_if(paused_, [&](const auto& entry) {
    return !entry.second.resuming && !state.vms.contains(entry.first);
  });
}

void HealthMonitor::resume(StepContext& context, const VmId& id, PausedGuest& guest) {
  if (!std::exchange(guest.resuming, true)) context.emit(ResumeGuest{id});
}

void HealthMonitor::evaluate_at(StepContext& context, Instant at) {
  next_evaluation_ = std::min(next_evaluation_.value_or(at), at);
  context.wake_at(at);
}

}  // namespace clusterd

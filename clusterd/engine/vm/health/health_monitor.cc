#include "clusterd/engine/vm/health/health_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/engine/vm/health/probe_exclusions.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/health.h"

namespace clusterd {
namespace {

bool is_cached_as_running(const DomainCache& domains, const VmId& vm) {
  const CachedDomain* domain = domains.find(vm);
  return domain != nullptr && domain->state == DomainState::running;
}

// Returns nullopt if the guest gets no default check. It must have no declared checks.
std::optional<HealthPolicy> default_policy_of(const ClusterState& state,
                                              const ReplicaIndex::Vm& vm) {
  if (vm.held == nullptr || !vm.held->had_agent) return std::nullopt;
  if (vm_declaration(state, *vm.state) == nullptr) return std::nullopt;
  return default_policy(health_settings(state, *vm.state));
}

// A guest whose I/O is held cannot pass its checks. If those failures counted, it would be
// restarted at the moment when it can continue. Dropping new results is not enough, because a
// primary stalls before its node learns that the secondary has failed.
void discard_failures(GuestWatch& watch, const VmId& vm) {
  for (const auto& [name, check] : watch.checks) {
    if (check.failures == 0) continue;
    record_check(watch, {vm, watch.number, name, CheckOutcome::unknown, "its I/O was held"});
  }
}

}  // namespace

void HealthMonitor::on(StepContext&, const GuestChecked& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end() || found->second.number != event.watch) return;
  record_check(found->second, event);
  due_.add(event.vm);
}

void HealthMonitor::on(StepContext& context, const GuestDisksSampled& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end() || found->second.number != event.watch) return;
  record_disks(found->second, event, context.now());
  due_.add(event.vm);
}

void HealthMonitor::on(StepContext&, const DiagnosticsSaved& event) {
  reporter_.on(event);
  due_.add(event.vm);
}

void HealthMonitor::on(StepContext&, const GuestAddressesChanged& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end() || found->second.number != event.watch) return;
  found->second.addresses = event.addresses;
  due_.add(event.vm);
}

void HealthMonitor::on(StepContext& context, const GuestRepaired& event) {
  const auto found = watches_.find(event.vm);
  if (found == watches_.end() || found->second.number != event.watch) return;
  GuestWatch& watch = found->second;
  if (watch.repair != RepairAttempt::running) return;
  watch.repair = RepairAttempt::tried;
  due_.add(event.vm);
  context.log(event.ok ? notice::repair_command_succeeded(watch.name, event.detail)
                       : notice::repair_command_failed(watch.name, event.detail));
  // The repair may have helped, so each check must reach its failure threshold again.
  for (auto& [name, check] : watch.checks) check.failures = 0;
}

void HealthMonitor::on(StepContext& context, const GuestRebooted& event) {
  const auto found = watches_.find(event.vm);
  // The health status shows the reboot of a guest only if a check has passed since the last one.
  const bool is_shown = find_watch(event.vm) != nullptr && !passed_checks(found->second).empty();
  if (is_new_reboot(context, event.vm) && !is_shown) context.propose(event);
  if (found == watches_.end()) {
    if (domains_.find(event.vm) != nullptr) unwatched_reboots_.insert(event.vm);
    return;
  }
  GuestWatch& watch = found->second;
  watch.number = next_watch_++;  // discards the results of checks that began before the reboot
  record_reboot(watch, context.now());
  due_.add(event.vm);
  context.emit(WatchGuest{event.vm, watch.name, watch.number, watch.policy});
  if (watch.is_default) return;
  std::string& reason = reboot_reasons_[event.vm];
  if (!event.reason.empty()) reason = event.reason;
}

// One reboot causes several events, and a guest must not be able to flood the log. The entry is not
// repeated if it is lost, because a reboot loop produces further ones.
bool HealthMonitor::is_new_reboot(StepContext& context, const VmId& vm) {
  constexpr Duration kRebootInterval{30000};
  if (!context.synced() || !context.state().vms.contains(vm)) return false;
  std::erase_if(logged_reboots_,
                [&](const auto& last) { return context.now() - last.second >= kRebootInterval; });
  return logged_reboots_.emplace(vm, context.now()).second;
}

void HealthMonitor::on(StepContext&, const GuestResumed& event) {
  const auto found = paused_.find(event.vm);
  if (found != paused_.end()) found->second.resuming = false;
  due_.add(event.vm);
}

VmScope HealthMonitor::reconcile(StepContext& context, const VmScope& changed,
                                 const HasBegun& has_begun) {
  if (!context.synced()) {
    // A guest may run again by the time this node is synced, for example after a snapshot revert.
    // The checks that failed before the interruption must not justify a stop then.
    for (auto next = watches_.begin(); next != watches_.end();) {
      const VmId id = (next++)->first;
      if (is_cached_as_running(domains_, id)) continue;
      end_watch(context, id);
      due_.add(id);
    }
    hangs_.clear();
    return {};
  }
  while (!timers_.empty() && timers_.begin()->first <= context.now()) {
    due_.add(timers_.extract(timers_.begin()).value().second);
  }
  reporter_.take_due(context, due_);
  const VmScope own = due_.take();
  VmScope scope = changed;
  scope.add(own);
  const ClusterState& state = context.state();
  const std::size_t first_effect = context.effects().size();
  for (const VmId& id : scope.deleted(state.vms, watches_)) end_watch(context, id);
  for (const VmId& id : scope.deleted(state.vms, paused_)) {
    if (!is_resuming(id)) paused_.erase(id);
  }
  hangs_.prune(state);
  bool began = false;
  scope.for_each(state.vms, [&](const VmId& id, const VmState& vm) {
    const ReplicaIndex::Vm row = ReplicaIndex::row(id, vm, context.self_boot());
    if (row.held == nullptr) unwatched_reboots_.erase(id);
    began = update_watch(context, row, has_begun) || began;
    const auto found = watches_.find(id);
    GuestWatch* watch = found == watches_.end() ? nullptr : &found->second;
    if (watch != nullptr) {
      if (!watch->is_default) evaluate(context, id, *watch);
      share_details(context, row, *watch);
    }
    if (reporter_.update(context, row, watch)) due_.add(id);
    if (hangs_.update(context, row, vm.operation && has_begun(vm.operation->id))) due_.add(id);
    resume_if_paused(context, row);
  });
  if (began || (scope.is_all() && !watches_.empty())) {
    ExcludeFromProbes exclusions = hosts_excluded_from_probes(state.config);
    if (std::exchange(exclusions_, exclusions) != exclusions) {
      context.emit_at(first_effect, std::move(exclusions));  // before any WatchGuest
    }
  }
  if (!timers_.empty()) context.wake_at(timers_.begin()->first);
  reporter_.finish(context, scope);
  exchange_.reconcile(context);
  return own;
}

const GuestWatch* HealthMonitor::find_watch(const VmId& vm) const {
  const auto found = watches_.find(vm);
  return found == watches_.end() || found->second.is_default ? nullptr : &found->second;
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
  if (unhealthy || domain == DomainState::crashed || hangs_.has_timed_out(id)) return std::nullopt;
  return notice::guest_recovered_before_stop();
}

DiagnosticsRequest HealthMonitor::diagnostics(const ClusterState& state, const VmId& id) const {
  const VmState& vm = state.vms.at(id);
  const CachedDomain& domain = domains_.domains().at(id);
  DiagnosticsRequest request{vm.name, pause_reason(vm, domain.state), {}, false};
  if (hangs_.has_timed_out(id)) {
    request.summary = notice::qemu_hang_timed_out();
    return request;
  }
  // Skip the memory dump for I/O errors: the fault is outside the guest.
  if (vm.operation->cause == Cause::unhealthy) {
    request.memory_dump = health_settings(state, vm).memory_dump;
  }
  const GuestWatch* watch = find_watch(id);
  if (watch == nullptr) return request;
  const auto agent = watch->checks.find(kAgentCheck);
  request.agent = agent == watch->checks.end() ? domain.agent : agent->second.failures == 0;
  if (!request.summary) request.summary = watch->status.reason;
  request.checks = failing_checks(*watch);
  return request;
}

bool HealthMonitor::update_watch(StepContext& context, const ReplicaIndex::Vm& vm,
                                 const HasBegun& has_begun) {
  const HealthPolicy* policy = vm.held ? health_policy(context.state(), *vm.state) : nullptr;
  const auto by_default = policy == nullptr ? default_policy_of(context.state(), vm) : std::nullopt;
  const bool is_default = by_default.has_value();
  if (is_default) policy = &*by_default;
  if (policy == nullptr || !should_watch(vm, has_begun)) {
    end_watch(context, vm.id);
    return false;
  }
  if (vm.state->operation) due_.add(vm.id);  // the watch ends when this node begins the stop
  const auto found = watches_.find(vm.id);
  const GuestWatch* watch = found == watches_.end() ? nullptr : &found->second;
  if (watch != nullptr && watch->policy == *policy && watch->is_default == is_default &&
      watch->resets == vm.state->guest.resets) {
    return false;
  }
  // A copy, because the watch is overwritten.
  begin_watch(context, vm, *policy, HealthPolicy(watch != nullptr ? watch->policy : *policy),
              is_default);
  return true;
}

void HealthMonitor::end_watch(StepContext& context, const VmId& id) {
  const auto watch = watches_.extract(id);
  if (!watch) return;
  timers_.erase({watch.mapped().next_evaluation, id});
  exchange_.set(id, {});
  context.emit(UnwatchGuest{id});
}

// A guest is watched while it runs, should run and has no open operation. It stays watched until a
// stop for bad health begins, because it may still recover. `vm.held` must be set.
bool HealthMonitor::should_watch(const ReplicaIndex::Vm& vm, const HasBegun& has_begun) const {
  const bool runs = vm.held->state == DomainState::running && is_cached_as_running(domains_, vm.id);
  const auto& operation = vm.state->operation;
  const bool stop_pending = operation && operation->kind == VmOpKind::stop &&
                            operation->cause == Cause::unhealthy && !has_begun(operation->id);
  const bool busy = operation && !stop_pending;
  return runs && !busy && desired(*vm.state) == DesiredState::running;
}

// `before` is the policy under which the guest's checks have passed so far.
void HealthMonitor::begin_watch(StepContext& context, const ReplicaIndex::Vm& vm,
                                const HealthPolicy& policy, const HealthPolicy& before,
                                bool is_default) {
  GuestWatch& watch = watches_[vm.id];
  timers_.erase({watch.next_evaluation, vm.id});
  watch = GuestWatch{};
  watch.number = next_watch_++;
  watch.name = vm.state->name;
  watch.policy = policy;
  watch.is_default = is_default;
  watch.since = context.now();
  watch.resets = vm.state->guest.resets;
  const bool rebooted = unwatched_reboots_.erase(vm.id) != 0;
  watch.rebooted = rebooted || (is_default && vm.state->guest.rebooted);
  watch.status = watch.inherited = HealthStatus{vm.held->health, vm.held->health_reason};
  for (const std::string& name : vm.held->passed_checks) {
    if (!rebooted && is_same_check(name, before, watch.policy))
      watch.checks[name].has_passed = true;
  }
  context.emit(WatchGuest{vm.id, watch.name, watch.number, watch.policy});
}

void HealthMonitor::share_details(StepContext& context, const ReplicaIndex::Vm& vm,
                                  GuestWatch& watch) {
  if (vm.held->had_agent && !watch.addresses) {
    watch.addresses.emplace();
    context.emit(TrackGuestAddresses{vm.id, watch.number});
  }
  exchange_.set(vm.id, guest_details(watch, vm.state->generation));
}

void HealthMonitor::evaluate(StepContext& context, const VmId& id, GuestWatch& watch) {
  // A guest that has been healthy for this long may be repaired again.
  constexpr Duration kRepairCooldown{600000};
  if (watch.repair == RepairAttempt::tried && watch.status.health == Health::healthy &&
      context.now() - watch.healthy_since >= kRepairCooldown) {
    watch.repair = RepairAttempt::untried;
  }
  const ClusterState& state = context.state();
  if (vm_storage().held_io(state, state.vms.at(id), context.self().node)) {
    discard_failures(watch, id);
  }
  watch.proven = state.vms.at(id).guest.proven;
  watch.restarts_exhausted = has_exhausted_restarts(state, state.vms.at(id));
  HealthEvaluation evaluation = evaluate_health(watch, context.now());
  timers_.erase({watch.next_evaluation, id});
  if (evaluation.next) timers_.emplace(watch.next_evaluation = *evaluation.next, id);
  HealthStatus& status = evaluation.status;
  if (const auto reboot = reboot_reasons_.find(id); reboot != reboot_reasons_.end()) {
    if (status.health != Health::booting || status.reason == notice::check_never_passed) {
      reboot_reasons_.erase(reboot);
    } else if (reboot->second.empty()) {
      status.reason.reset();
    } else {
      status.reason = notice::external_message(reboot->second);
    }
  }
  const bool needs_repair = status.health == Health::unhealthy && !watch.policy.repair.empty();
  if (needs_repair) due_.add(id);
  if (needs_repair && context.may_act() && state.is_armed()) {
    if (watch.repair == RepairAttempt::untried) {
      watch.repair = RepairAttempt::running;
      context.log(notice::repair_command_started(watch.name, status.reason));
      context.emit(RepairGuest{id, watch.number});
    }
    if (watch.repair == RepairAttempt::running) {
      status = HealthStatus{Health::suspect, notice::repair_command_running(status.reason)};
    }
  }
  if (watch.status.health != Health::healthy) watch.healthy_since = context.now();
  watch.status = std::move(status);
}

// Resuming is the only way to learn that a disk works again: QEMU repeats the failed request, and
// pauses the guest again if it still fails.
void HealthMonitor::resume_if_paused(StepContext& context, const ReplicaIndex::Vm& row) {
  const CachedDomain* domain = row.held != nullptr ? domains_.find(row.id) : nullptr;
  if (domain == nullptr || domain->state != DomainState::paused_io_error) return;
  const ClusterState& state = context.state();
  const VmState& vm = *row.state;
  const bool resumable = vm.holders.size() == 1 && !vm.operation &&
                         desired(vm) == DesiredState::running &&
                         on_io_error(state, vm) != OnIoError::alert;
  if (!resumable) return;
  PausedGuest& guest = paused_[row.id];
  if (guest.resuming) return;
  const Instant now = context.now();
  const bool new_fault = guest.delay == Duration(0) || now - guest.next_resume > kMaxResumeDelay;
  if (new_fault) guest = PausedGuest{now + kFirstResumeDelay, kFirstResumeDelay, false, {}};
  guest.last_attempt.reset();
  if (context.may_execute() && state.is_armed() && now >= guest.next_resume) {
    guest.delay = std::min(guest.delay * 2, kMaxResumeDelay);
    guest.next_resume = now + guest.delay;
    resume(context, row.id, guest);
  }
  due_.add(row.id);
  context.wake_at(now < guest.next_resume ? guest.next_resume : now + Duration(1000));
}

void HealthMonitor::resume(StepContext& context, const VmId& id, PausedGuest& guest) {
  if (!std::exchange(guest.resuming, true)) context.emit(ResumeGuest{id});
}

}  // namespace clusterd

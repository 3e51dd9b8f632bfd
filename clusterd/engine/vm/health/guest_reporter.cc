#include "clusterd/engine/vm/health/guest_reporter.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/health.h"

namespace clusterd {

void GuestReporter::on(const DiagnosticsSaved& event) {
  if (const auto found = screens_.find(event.vm); found != screens_.end()) {
    found->second.name = event.name;
  }
}

void GuestReporter::take_due(const StepContext& context, VmScope& due) {
  while (!deadlines_.empty() && deadlines_.begin()->first <= context.cluster_now()) {
    due.add(deadlines_.extract(deadlines_.begin()).value().second);
  }
}

bool GuestReporter::update(StepContext& context, const ReplicaIndex::Vm& vm,
                           const GuestWatch* watch) {
  if (vm.held == nullptr || context.state().feature_level < kGuestRecordLevel) {
    screens_.erase(vm.id);
    return false;
  }
  const GuestRecord& record = vm.state->guest;
  ReportGuest report{vm.id, record.resets, {}, record.rebooted, save_screen(context, vm, watch)};
  if (watch != nullptr) {
    report.proven = current_proof(*watch);
    report.rebooted = watch->is_default && watch->rebooted && passed_checks(*watch).empty();
  }
  // The agent may have replied below kGuestRecordLevel, and no check has to ping it again.
  if (record.resets == 0 && vm.held->had_agent) report.proven.agent = true;
  // The feature level or a declaration can change what is expected, without a report of the VM.
  const bool is_boot_current =
      active_on(*vm.state) != context.self_boot() ||
      missing_checks(context.state(), *vm.state).expected.empty() != record.boot.has_value();
  const bool is_logged = is_boot_current && (record.proven.agent || !report.proven.agent) &&
                         std::ranges::includes(record.proven.probes, report.proven.probes) &&
                         record.rebooted == report.rebooted && report.diagnostics.empty();
  if (!is_logged) context.propose(std::move(report));
  return !is_logged;
}

void GuestReporter::finish(StepContext& context, const VmScope& changed) {
  for (const VmId& id : changed.deleted(context.state().vms, screens_)) screens_.erase(id);
  if (!deadlines_.empty()) context.wake_at(deadlines_.begin()->first);
}

std::string GuestReporter::save_screen(StepContext& context, const ReplicaIndex::Vm& vm,
                                       const GuestWatch* watch) {
  const ClusterState& state = context.state();
  const auto deadline = boot_deadline(state, *vm.state);
  if (!deadline || !vm.state->guest.boot->diagnostics.empty()) {
    screens_.erase(vm.id);
    return "";
  }
  const ClusterTime boot = vm.state->guest.boot->since;
  const auto requested = screens_.find(vm.id);
  if (requested != screens_.end() && requested->second.boot == boot) return requested->second.name;
  if (context.cluster_now() < *deadline) {
    deadlines_.emplace(*deadline, vm.id);
  } else if (vm.held->state == DomainState::running && !vm.state->operation) {
    std::vector<Notice> causes;
    for (const std::string& check : missing_checks(state, *vm.state).expected) {
      causes.push_back(notice::check_missing(check_label(check), ""));
    }
    const Notice summary =
        notice::guest_boot_overdue(health_settings(state, *vm.state).boot_grace, causes);
    const auto checks = watch != nullptr ? failing_checks(*watch) : std::vector<Notice>();
    context.emit(SaveDiagnostics{vm.id, {vm.state->name, summary, checks, vm.held->agent}});
    screens_[vm.id] = {boot, ""};
  }
  return "";
}

}  // namespace clusterd

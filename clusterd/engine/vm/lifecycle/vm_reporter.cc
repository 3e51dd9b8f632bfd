#include "clusterd/engine/vm/lifecycle/vm_reporter.h"

#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/notices/health.h"

namespace clusterd {
namespace {

// A different health reason alone does not justify a report, because it may change with every
// check. The exception is a guest without a result, for which the reason is the only information.
// The end of boot_grace may also show only in the reason.
bool is_already_logged(const ReportVm& report, const ObservedState& logged) {
  const bool reason_counts = report.health == Health::none || report.health == Health::unknown ||
                             (report.health_reason == notice::check_never_passed) !=
                                 (logged.health_reason == notice::check_never_passed);
  return report.machine.empty() && !report.core_flag && report.state == logged.state &&
         report.agent == logged.agent && report.health == logged.health &&
         report.passed_checks == logged.passed_checks &&
         is_migrating_out(report, logged.migrating_out) == logged.migrating_out &&
         (!reason_counts || report.health_reason == logged.health_reason);
}

// The log omits the facts that the feature level does not know.
bool is_logged(const ClusterState& state, const HostFacts& facts, const NodeState& node) {
  HostFacts stored = facts;
  stored.cpu_feature_names.clear();
  if (state.feature_level >= 4) {
    return stored == node.facts && has_stored_cpu_features(state, node, facts.cpu_feature_names);
  }
  const auto encoded = [&](const HostFacts& value) {
    StringSink bytes;
    LevelSink sink(bytes, state.feature_level);
    write(sink, value);
    return std::move(bytes).take();
  };
  return encoded(stored) == encoded(node.facts);
}

// Returns whether the result of an operation on this node will report the state of the domain.
bool is_reported_by_operation(const VmState& vm, const NodeBoot& self, bool absent) {
  if (vm.stale_target && vm.stale_target->executor == self) return true;
  if (secondary_of(vm) != nullptr && secondary_of(vm)->host == self) return true;
  if (!vm.operation) return false;
  if (is_migration(vm.operation->kind) && takes_part(*vm.operation, self)) return true;
  return absent && vm.operation->executor == self;
}

}  // namespace

void VmReporter::on_changed(const VmScope& vms) {
  changed_.add(vms);
  dirty_ = dirty_ || !vms.empty();
}

void VmReporter::reconcile(StepContext& context, bool may_accept_vms) {
  departures_.reconcile(context, changed_);
  devices_.reconcile(context, changed_);
  if (!context.synced()) return;
  if (!dirty_ && (!resend_at_ || context.now() < *resend_at_)) {
    if (resend_at_) context.wake_at(*resend_at_);
    return;
  }
  dirty_ = false;
  resend_at_.reset();
  domains_.set_quorum(context.view()->quorum, context.self().node);
  VmScope scope = changed_.take();
  domains_.prune(context.state(), scope);
  domains_.match_definitions(context.state());
  scope.add(unsettled_.take());
  bool complete = !domains_.is_listing_outstanding();
  std::vector<VmId> unqueried;
  ReportAbsent absent;
  scope.for_each(context.state().vms, [&](const VmId& id, const VmState& vm) {
    Progress progress = Progress::waiting;
    if (const CachedDomain* domain = domains_.find(id)) {
      progress = report_vm(context, ReplicaIndex::row(id, vm, context.self_boot()), *domain);
    } else if (!domains_.is_querying(id)) {
      unqueried.push_back(id);
    }
    if (progress != Progress::agreed) unsettled_.add(id);
    if (progress == Progress::waiting) complete = false;
    if (progress == Progress::absent) absent.vms.insert(absent.vms.end(), id);
    if (absent.vms.size() == kAbsentLimit) propose(context, std::exchange(absent, {}));
  });
  if (!absent.vms.empty()) propose(context, std::move(absent));
  domains_.query_new(context, unqueried);
  report_facts(context, complete && may_accept_vms);
}

void VmReporter::propose(StepContext& context, Body report) {
  context.propose(std::move(report));
  resend_at_ = context.now() + kProposalTimeout;
}

VmReporter::Progress VmReporter::report_vm(StepContext& context, const ReplicaIndex::Vm& vm,
                                           const CachedDomain& domain) {
  const bool absent = domain.state == DomainState::absent;
  if (!absent) firmware_.on_active(vm.id);
  // The absence would let the VM start again, so its last changes must be logged first (R31).
  if (absent && devices_.has_unlogged_changes(vm.id)) return Progress::waiting;
  const bool left_before_boot =
      domain.external == ExternalMigration::departed &&
      was_lost_with(context.state(), vm.id, *vm.state, context.self().node);
  if (!vm.awaited) {
    if (absent && vm.held == nullptr && !left_before_boot) return Progress::agreed;
    if (is_reported_by_operation(*vm.state, context.self_boot(), absent)) return Progress::agreed;
  }
  ReportVm report = build_report(context.state(), vm, domain);
  if (!absent && vm.held != nullptr && is_already_logged(report, *vm.held)) return Progress::agreed;
  // An absence counts only if the query began after the last intent (R7).
  if (absent && domain.generation != vm.state->generation) {
    if (domains_.is_connected()) domains_.query(context, vm.id);
    return Progress::waiting;
  }
  if (absent && !firmware_.flush(context, vm.id)) return Progress::waiting;
  if (absent && vm.held == nullptr && domain.external != ExternalMigration::departed) {
    return Progress::absent;
  }
  propose(context, std::move(report));
  return Progress::reported;
}

ReportVm VmReporter::build_report(const ClusterState& state, const ReplicaIndex::Vm& vm,
                                  const CachedDomain& domain) const {
  ReportVm report{vm.id, domain.generation, domain.state, domain.cause, domain.agent, {}, {}, {}};
  report.external = domain.external;
  report.saved = domain.saved && state.feature_level >= 4;
  if (domain.state == DomainState::absent) return report;
  // The copies of a duplicate would overwrite each other's machine type without end.
  if (vm.state->holders.size() == 1 && domain.machine != vm.state->definition.machine) {
    report.machine = domain.machine;
  }
  if (state.feature_level >= 4 && vm.state->holders.size() == 1 &&
      domain.core_flag != vm.state->definition.core_flag) {
    report.core_flag = domain.core_flag;
  }
  const bool busy = vm.state->operation.has_value();
  // A stop that was planned for a hung QEMU is cancelled if that hang is no longer known.
  const bool hang_ended = vm.held != nullptr && domain.state == DomainState::running &&
                          vm.held->health_reason == notice::qemu_hang_timed_out &&
                          !health_.hangs().has_timed_out(vm.id);
  if (domain.state == DomainState::crashed && !busy) {
    report.health = Health::unhealthy;
    report.health_reason = pause_reason(*vm.state, domain.state);
  } else if (const GuestWatch* watch = health_.find_watch(vm.id)) {
    report.health = watch->status.health;
    report.health_reason = watch->status.reason;
    report.passed_checks = passed_checks(*watch);
  } else if (vm.held != nullptr && busy && !hang_ended) {
    // A guest is not watched during an operation, and keeps its last health status.
    report.health = vm.held->health;
    report.health_reason = vm.held->health_reason;
    report.passed_checks = vm.held->passed_checks;
  } else if (vm.held != nullptr && health_policy(state, *vm.state) != nullptr) {
    // The guest is paused or unmanaged. The checks that have passed must pass again afterwards.
    report.passed_checks = vm.held->passed_checks;
  }
  if (auto hang = health_.hangs().status(vm.id); hang && report.health != Health::unhealthy) {
    report.health = hang->health;
    report.health_reason = std::move(hang->reason);
  }
  return report;
}

// The group's total order delivers InventoryDone after the reports of the same round.
void VmReporter::report_facts(StepContext& context, bool all_vms_reported) {
  const NodeId self = context.self().node;
  const HostFacts& facts = domains_.facts();
  const HostFacts& logged = context.state().nodes.at(self).facts;
  const bool inventory_done = synced_member(context.state(), self)->inventory_done;
  const bool outdated = inventory_done
                            ? !is_logged(context.state(), facts, context.state().nodes.at(self))
                            : all_vms_reported;
  const bool needed = facts.no_quorum ? !logged.no_quorum : domains_.has_facts() && outdated;
  if (needed) return propose(context, InventoryDone{facts});
  // Without this entry, a daemon that starts while libvirt is unusable would raise no alarm.
  const bool blocked = !inventory_done && !facts.no_quorum && !domains_.is_connected();
  if (blocked && !facts.problem.empty() && facts.problem != logged.problem) {
    propose(context, InventoryDone{facts, false});
  }
}

}  // namespace clusterd

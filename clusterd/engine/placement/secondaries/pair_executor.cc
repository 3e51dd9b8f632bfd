#include "clusterd/engine/placement/secondaries/pair_executor.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/vm_names.h"
#include "clusterd/notices/fault_tolerance.h"

namespace clusterd {
namespace {

constexpr Duration kDisconnectRetryDelay{1000};

bool has_primary(const StepContext& context, const VmState& vm) {
  const auto holder = vm.holders.find(context.self_boot());
  return is_replicable(vm) && holder != vm.holders.end() &&
         holder->second.state != DomainState::absent;
}

bool has_secondary(const StepContext& context, const VmState& vm) {
  const Secondary* secondary = secondary_of(vm);
  return secondary != nullptr && secondary->host == context.self_boot() &&
         secondary->phase != SecondaryPhase::taking_over;
}

// Returns whether no later view can lack the log entry `op` (R1, R8).
bool is_final(const StepContext& context, const OpId& op) {
  return context.may_execute() && !view_blocker(context.state()) && context.may_begin(op);
}

}  // namespace

void PairExecutor::on(StepContext& context, const ReportPair& event) {
  const auto store = [&](Exchange& exchange) {
    if (exchange.reply && exchange.reply->status == PairStatus::failed) return;
    exchange.reply = event;
  };
  if (const auto own = secondaries_.find(event.vm);
      own != secondaries_.end() && own->second.secondary == event.secondary) {
    store(own->second);
    domains_.invalidate(context, event.vm);  // an earlier query may have found no domain yet
  }
  const auto found = primaries_.find(event.vm);
  if (found == primaries_.end() || found->second.exchange.secondary != event.secondary) return;
  Primary& local = found->second;
  if (local.link == PairLink::connected) return store(local.exchange);
  if (local.link != PairLink::disconnecting) return;
  if (event.status == PairStatus::disconnected) {
    local.link = PairLink::alone;
    domains_.query(context, event.vm);  // the guest may have been reported as paused
    return;
  }
  context.log(notice::primary_not_disconnected(vm_name(context.state(), event.vm), event.problem));
  local = {.retry_at = context.now() + kDisconnectRetryDelay};
}

void PairExecutor::reconcile(StepContext& context) {
  if (!context.synced()) return;
  const VmTable& vms = context.state().vms;
  const auto forget_unless = [&](auto& table, auto is_here) {
    std::erase_if(table, [&](const auto& one) {
      const auto vm = vms.find(one.first);
      return vm == vms.end() || !is_here(context, vm->second);
    });
  };
  forget_unless(primaries_, has_primary);
  forget_unless(secondaries_, has_secondary);
  for (const auto& [id, vm] : vms.in(VmSet::fault_tolerant)) {
    if (has_secondary(context, vm)) reconcile_secondary(context, id, vm);
    if (has_primary(context, vm)) reconcile_primary(context, id, vm, primaries_[id]);
  }
}

void PairExecutor::reconcile_secondary(StepContext& context, const VmId& id, const VmState& vm) {
  const Secondary& secondary = *secondary_of(vm);
  if (secondary.phase != SecondaryPhase::starting) {
    const CachedDomain* domain = domains_.find(id);
    if (domain == nullptr || domain->state != DomainState::absent) return;
    context.propose(ReportPair{id, secondary.id, PairStatus::failed, "its QEMU has ended"});
    return;
  }
  Exchange& exchange = secondaries_[id];
  if (exchange.secondary == secondary.id) return report(context, secondary, exchange);
  if (!is_final(context, secondary.id) || context.stopping()) return;
  exchange = {secondary.id};
  const ReplicableRun& run = *vm.fault_tolerance->run;
  context.emit(StartSecondary{secondary.id, id, domain_name_of(vm), vm.generation, run.xml.text(),
                              run.disk, vm.definition.machine, run.reports_panics,
                              start_timeout(context.state(), vm)});
}

void PairExecutor::reconcile_primary(StepContext& context, const VmId& id, const VmState& vm,
                                     Primary& local) {
  if (local.link == PairLink::disconnecting) return;
  const Secondary* secondary = secondary_of(vm);
  if (secondary == nullptr || secondary->phase == SecondaryPhase::starting) {
    if (local.link != PairLink::alone && vm.fault_tolerance->run->paired) {
      disconnect(context, id, vm, local);
    }
  } else if (local.link == PairLink::connected && local.exchange.secondary == secondary->id) {
    report(context, *secondary, local.exchange);
  } else if (secondary->primary == context.self_boot()) {
    connect(context, id, vm, local);
  }
}

void PairExecutor::connect(StepContext& context, const VmId& id, const VmState& vm,
                           Primary& local) {
  const ClusterState& state = context.state();
  const Secondary& secondary = *secondary_of(vm);
  ControlPrimary request{id, secondary.id, PrimaryAction::watch, domain_name_of(vm)};
  if (secondary.phase == SecondaryPhase::synchronizing) {
    if (!is_final(context, secondary.id) || context.stopping()) return;
    // A repetition would disconnect a secondary that may be about to count as synchronized (R4).
    if (context.begin_once(secondary.id)) request.action = PrimaryAction::connect;
    request.address = migration_address(state, secondary.host.node);
    request.endpoint = secondary.endpoint;
    request.bandwidth = state.config.cluster.migration.bandwidth;
  }
  local = {PairLink::connected, {secondary.id}};
  context.emit(std::move(request));
}

void PairExecutor::disconnect(StepContext& context, const VmId& id, const VmState& vm,
                              Primary& local) {
  const std::optional<OpId>& voided = vm.fault_tolerance->voided;
  if (!voided || !is_final(context, *voided)) return;
  if (context.now() < local.retry_at) return context.wake_at(local.retry_at);
  local = {PairLink::disconnecting, {*voided}};
  context.emit(ControlPrimary{id, *voided, PrimaryAction::disconnect, domain_name_of(vm)});
}

void PairExecutor::report(StepContext& context, const Secondary& secondary, Exchange& exchange) {
  if (!exchange.reply) return;
  const PairStatus status = exchange.reply->status;
  const bool is_progress =
      status == PairStatus::copying ||
      (status == PairStatus::synchronized && secondary.phase == SecondaryPhase::synchronized);
  context.propose(*exchange.reply);
  if (is_progress) exchange.reply.reset();  // if this report is lost, the next one replaces it
}

}  // namespace clusterd

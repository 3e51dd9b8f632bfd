// The actions and reports of the nodes of RandomCluster.
#include "clusterd/engine/kernel/queries.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/random_cluster.h"
#include "tests/support/random_cluster_util.h"
#include "tests/support/random_value.h"

namespace clusterd::test {

void RandomCluster::switch_off(NodeId id) {
  Machine& machine = machines_.at(id);
  machine.powered = false;
  machine.running.clear();
  machine.copies.clear();
  machine.vm_tasks.clear();
  machine.power_tasks.clear();
  machine.outbox.clear();
}

void RandomCluster::switch_on(NodeId id) {
  Machine& machine = machines_.at(id);
  if (machine.powered) return;
  machine.powered = machine.reachable = machine.daemon = true;
  ++machine.boots;
  ++machine.daemons;
}

void RandomCluster::inject_faults() {
  const bool all_restart = prng_.chance(4);
  const bool heal = !state_.is_accepted() && prng_.chance(50);
  for (auto& [id, machine] : machines_) {
    if (heal) switch_on(id);
    if (heal) machine.reachable = machine.daemon = true;
    if (!all_restart) continue;
    ++machine.daemons;
    machine.outbox.clear();
  }
  if (!prng_.chance(20)) return;
  const NodeId id = any_node();
  Machine& machine = machines_.at(id);
  switch (prng_.below(8)) {
    case 0:
      machine.reachable = false;
      break;
    case 1:
    case 2:
      machine.reachable = true;
      break;
    case 3:
      switch_off(id);
      break;
    case 4:
    case 5:
      switch_on(id);
      break;
    case 6:
      machine.daemon = !machine.daemon;
      [[fallthrough]];
    default:
      ++machine.daemons;
      machine.outbox.clear();
      break;
  }
}

void RandomCluster::run_tasks() {
  Machine& machine = machines_.at(any_node());
  if (!machine.running.empty() && prng_.chance(30)) {
    machine.running.erase(any_of(prng_, machine.running));
  }
  for (auto& [op, task] : machine.vm_tasks) {
    if (!task.result && prng_.chance(300)) act(machine, op, task);
  }
  if (!machine.power_tasks.empty() && prng_.chance(100)) {
    // Copy the task, because it may switch off its own executor.
    PowerTask late = any_of(prng_, machine.power_tasks)->second;
    static_cast<void>(use_device(late));
  }
}

void RandomCluster::act(Machine& machine, OpId op, VmTask& task) {
  switch (task.kind) {
    case VmOpKind::start:
      machine.running.insert(task.vm);
      return;
    case VmOpKind::stop:
      machine.running.erase(task.vm);
      return;
    case VmOpKind::migrate:
      hand_over(machine, op, task);
      return;
    case VmOpKind::migrate_finish:
      if (machine.copies.erase(task.vm) > 0) machine.running.insert(task.vm);
      return;
    case VmOpKind::migrate_cleanup:
      machine.copies.erase(task.vm);
      return;
    case VmOpKind::restore:
    case VmOpKind::restore_finish:
    case VmOpKind::restore_cleanup:
    case VmOpKind::snapshot:
      return;
  }
}

void RandomCluster::hand_over(Machine& machine, OpId op, VmTask& task) {
  const auto vm = state_.vms.find(task.vm);
  const bool admitted = vm != state_.vms.end() && vm->second.operation &&
                        vm->second.operation->id == op && vm->second.operation->migration->admitted;
  if (!admitted || has_ended(*task.target) || machine.running.erase(task.vm) == 0) return;
  machines_.at(task.target->node).copies.insert(task.vm);
  if (prng_.chance(200)) return;  // the source misses that the migration has completed
  task.result = VmOperationResult{op, task.vm, Outcome::done, DomainState::absent, ""};
}

std::optional<Power> RandomCluster::use_device(const PowerTask& task) {
  const bool miswired = machines_.at(task.target).miswired;
  if (prng_.chance(200)) return std::nullopt;
  if (miswired) return Power::off;
  if (task.kind == PowerOpKind::fence) switch_off(task.target);
  if (task.kind == PowerOpKind::power_on) switch_on(task.target);
  return machines_.at(task.target).powered ? Power::on : Power::off;
}

void RandomCluster::queue_report(NodeId id) {
  Machine& machine = machines_.at(id);
  const auto member = state_.view.voters.find(id);
  const bool is_synced = machine.powered && machine.reachable && machine.daemon &&
                         member != state_.view.voters.end() &&
                         member->second.phase == MemberPhase::synced &&
                         member->second.incarnation == incarnation(id);
  constexpr std::size_t kMaxQueued = 2;  // a longer queue would rarely be delivered
  if (!is_synced || machine.outbox.size() >= kMaxQueued) return;
  admit_migration(id);
  switch (prng_.below(4)) {
    case 0:
      if (const auto vm = any_vm()) report_vm(id, *vm);
      break;
    case 1:
      end_vm_task(id);
      break;
    case 2:
      end_power_task(id);
      break;
    default:
      if (member->second.inventory_done && prng_.chance(900)) return;
      for (const auto& [vm, ignored] : state_.vms) report_vm(id, vm);
      machine.outbox.push_back(
          submit(id, InventoryDone{{.total = {gib(20), 32},
                                    .cpu_model = "EPYC",
                                    .problem = prng_.chance(100) ? "libvirt" : "",
                                    .may_sleep = prng_.chance(200)}})
              .message);
      break;
  }
}

void RandomCluster::report_vm(NodeId id, const VmId& vm) {
  Machine& machine = machines_.at(id);
  ReportVm report{vm, state_.vms.at(vm).generation, DomainState::absent, StopCause::none, false};
  if (report.generation.value > 0 && prng_.chance(200)) --report.generation.value;
  if (machine.running.contains(vm)) {
    report.state = RandomValue(prng_, 0).make<DomainState>();
    if (report.state == DomainState::absent) report.state = DomainState::running;
    report.agent = prng_.chance(500);
    report.health = RandomValue(prng_, 0).make<Health>();
    if (report.health != Health::none) report.health_reason = notice::external_message("check");
    if (prng_.chance(500)) report.passed_checks.insert(kAgentCheck);
  } else {
    if (state_.vms.at(vm).awaiting.contains(id) && prng_.chance(500)) {
      machine.outbox.push_back(submit(id, ReportAbsent{{vm}}).message);
      return;
    }
    report.cause = RandomValue(prng_, 0).make<StopCause>();
  }
  machine.outbox.push_back(submit(id, report).message);
}

void RandomCluster::admit_migration(NodeId id) {
  for (const auto& [vm_id, vm] : state_.vms) {
    const bool copies = vm.operation && vm.operation->kind == VmOpKind::migrate &&
                        vm.operation->executor == host(id);
    if (copies && prng_.chance(300)) {
      machines_.at(id).outbox.push_back(
          submit(id, ExtendMigration{vm.operation->id, vm_id}).message);
    }
    const bool is_due = vm.operation && vm.operation->kind == VmOpKind::migrate &&
                        migrates_to(*vm.operation, host(id)) && !vm.operation->migration->admitted;
    if (!is_due || !prng_.chance(700)) continue;
    machines_.at(id).outbox.push_back(submit(id, AdmitVm{vm.operation->id, vm_id}).message);
    return;
  }
}

// A final result stays true, because the node does not act on the operation afterwards.
void RandomCluster::end_vm_task(NodeId id) {
  Machine& machine = machines_.at(id);
  if (machine.vm_tasks.empty()) return;
  const auto found = any_of(prng_, machine.vm_tasks);
  auto& [op, task] = *found;
  const auto vm = state_.vms.find(task.vm);
  const bool open =
      vm != state_.vms.end() && vm->second.operation && vm->second.operation->id == op;
  if (task.result && !open) {
    machine.vm_tasks.erase(found);
    return;
  }
  if (!task.result && prng_.chance(150)) {
    const VmOperationResult unknown{op, task.vm, Outcome::unknown, DomainState::absent, "timeout"};
    machine.outbox.push_back(submit(id, unknown).message);
    return;
  }
  if (!task.result) {
    const bool there = machine.running.contains(task.vm);
    const bool wanted = task.kind == VmOpKind::start || task.kind == VmOpKind::migrate_finish;
    const bool done = there == wanted && task.kind != VmOpKind::migrate;
    task.result =
        VmOperationResult{op, task.vm, done ? Outcome::done : Outcome::failed_without_effect,
                          there ? DomainState::running : DomainState::absent, ""};
  }
  machine.outbox.push_back(submit(id, *task.result).message);
}

void RandomCluster::end_power_task(NodeId id) {
  Machine& machine = machines_.at(id);
  if (machine.power_tasks.empty()) return;
  const auto found = any_of(prng_, machine.power_tasks);
  const OpId op = found->first;
  const PowerTask task = found->second;
  const auto node = state_.nodes.find(task.target);
  const bool open =
      node != state_.nodes.end() && node->second.power && node->second.power->id == op;
  if (!open) {
    machine.power_tasks.erase(found);
    return;
  }
  // Until the result has been delivered, the executor may use the device again.
  const std::string device = "bmc-" + node_of(task.target.value);
  const std::string second = "psu-" + node_of(task.target.value);
  PowerOperationResult result{op, task.target, Outcome::unknown, {{device, Power::unknown}},
                              {}, "silent"};
  if (task.kind == PowerOpKind::fence && prng_.chance(150)) {
    // Only one of two power supplies was switched off.
    result.outcome = Outcome::done;
    result.statuses = {{device, Power::off}, {second, Power::on}};
    result.level = {device, second};
  } else if (const auto status = use_device(task)) {
    result.outcome = Outcome::done;
    result.statuses = {{device, *status}};
    if (*status == Power::on) result.statuses[second] = Power::on;
    if (prng_.chance(900)) result.level = {device};
    result.detail = "";
  }
  if (!machine.powered) return;  // the executor fenced itself
  machine.outbox.push_back(submit(id, result).message);
}

}  // namespace clusterd::test

#include "clusterd/engine/admin/commands/proposal.h"

#include <utility>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/admin/commands/node_observer.h"
#include "clusterd/engine/admin/tasks/task_table.h"
#include "clusterd/engine/data/backup/apply_backups.h"
#include "clusterd/engine/data/backup/snapshot_jobs.h"
#include "clusterd/engine/data/plan_tests/apply_site_tests.h"
#include "clusterd/engine/data/restore/apply_restore.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/reserve/admission.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/placement/scheduler/repair_status.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/mirrors/apply_mirrors.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/engine/vm/volumes/volume_jobs.h"
#include "clusterd/notices/admin.h"

namespace clusterd {
namespace {

// Changes a copy of the state as if the admitted instant restores had started their VMs.
void project_instant_restores(ClusterState& copy) {
  for (const auto& [id, vm] : copy.vms.in(VmSet::restoring)) {
    if (!vm.disks.restore->starts_vm) continue;
    VmState& restored = copy.vms.at(id);
    for (const std::string& disk : partial_disks_of(copy, vm)) copy.partial_disks.erase(disk);
    restored.disks.restore.reset();
    start_restored_vm(restored);
    // The restore creates lost disks again, so their absence must not prevent it.
    for (const auto& node : copy.nodes) {
      const NeedProblems& problems = restored.readiness.unready.get(node.first);
      const bool is_refused = !problems.empty() && is_from_use_record(problems.front().cause);
      if (!is_refused && disk_readiness(copy, restored, node.first) != Readiness::failed) continue;
      restored.readiness.unready.erase(node.first);
      restored.readiness.ready.insert(node.first);
    }
  }
}

// A new VM cannot start until every node has reported that it does not run there. It counts against
// the reserve already, or the next command would be admitted to the same capacity.
// Likewise, the VM of a mirror that is still being synchronized needs room on both of its nodes.
template <class Change>
std::optional<AdmissionDenial> check_reserve(const ClusterState& before, ClusterTime now,
                                             ScratchState& scratch, Change change) {
  return scratch.with_copy_of(before, [&](ClusterState& after) {
    change(after);
    for (const auto& [id, vm] : after.vms.in(VmSet::awaiting)) after.vms.at(id).awaiting.clear();
    project_instant_restores(after);
    vm_storage().assume_healthy(after);
    after.settle();
    const VmPlan plan = plan_vms(after, now);
    // The reserve ignores a VM that waits for room, although that VM will use capacity.
    const auto with_room = after_making_room(after, now, &plan);
    const bool projects = !before.vms.in(VmSet::restoring).empty() || !before.mirrors.empty();
    if (!projects && !with_room) return check_admission(before, after, now, &plan);
    ClusterState admitted = before;
    project_instant_restores(admitted);
    vm_storage().assume_healthy(admitted);
    if (!with_room) return check_admission(admitted, after, now, &plan);
    admitted.settle();
    const auto admitted_with_room = after_making_room(admitted, now);
    return check_admission(admitted_with_room ? *admitted_with_room : admitted, *with_room, now);
  });
}

// Each decide() returns nullopt if the command needs no decision, or if `apply` will reject it for
// another reason. If that reason disappears in the meantime, `apply` rejects the entry as stale,
// because it has no decision.

std::optional<Finding> reserve_finding(const ClusterState& state, const Configuration& next,
                                       const std::set<std::string>& forced, ClusterTime now,
                                       ScratchState& scratch) {
  const auto path = find_reserve_change(state.config, next);
  if (!path) return std::nullopt;
  auto denial = check_reserve(state, now, scratch, [&](ClusterState& after) {
    after = with_configuration(std::move(after), next, forced);
    if (auto repaired = after_repairs(after, now)) after = std::move(*repaired);
  });
  if (!denial) return std::nullopt;
  return Finding{*path, std::move(denial->reason),
                 denial->rejects ? Severity::error : Severity::warning};
}

std::optional<Decision> decide(const ClusterState& state, const ChangeConfiguration& body,
                               ClusterTime now, ScratchState& scratch) {
  if (body.base != state.config.version) return std::nullopt;
  const ValidatedChange validated = validate_change(state, body);
  Decision decision = decision_for(state);
  if (const Finding* error = first_error(validated.findings)) {
    decision.denial = notice::config_finding(error->path, error->notice);
  } else if (const auto finding =
                 reserve_finding(state, validated.next, body.force_vms, now, scratch)) {
    (finding->severity == Severity::error ? decision.denial : decision.warning) =
        notice::config_finding(finding->path, finding->notice);
  }
  return decision;
}

template <class Change>
void admit_vm_change(Decision& decision, const ClusterState& before, const VmId& vm,
                     ClusterTime now, ScratchState& scratch, Change change) {
  if (const auto denial = check_reserve(before, now, scratch, change)) {
    (denial->rejects ? decision.denial : decision.warning) =
        notice::command_vm_admission(before.vms.at(vm).name, denial->reason);
  }
}

std::optional<Decision> decide_migration(const ClusterState& state, const VmCommandEntry& body,
                                         ClusterTime now, ScratchState& scratch) {
  if (check_migrate_command(state, body)) return std::nullopt;
  const VmState& vm = state.vms.at(body.vm);
  Decision decision = decision_for(state);
  decision.generation = vm.generation;
  const auto destination = find_destination(state, body.vm, body.to, now);
  if (const auto* none = std::get_if<NoCandidate>(&destination)) {
    decision.denial = notice::migrate_no_target(vm.name, describe(state, *none));
    return decision;
  }
  const NodeId target = std::get<Chosen>(destination).node;
  decision.target = target;
  admit_vm_change(decision, state, body.vm, now, scratch, [&](ClusterState& after) {
    after.vms.at(body.vm).holders = {
        {NodeBoot{target, state.view.member(target).boot}, vm.holders.begin()->second}};
  });
  return decision;
}

std::optional<Decision> decide(const ClusterState& state, const VmCommandEntry& body,
                               ClusterTime now, ScratchState& scratch) {
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return std::nullopt;
  if (body.kind == VmCommandKind::migrate) return decide_migration(state, body, now, scratch);
  auto started = new_demand(found->second, body.kind, now);
  if (!started) return std::nullopt;
  Decision decision = decision_for(state);
  admit_vm_change(decision, state, body.vm, now, scratch, [&](ClusterState& after) {
    after.vms.at(body.vm) = std::move(*started);
    // `vm release` only warns about the reserve: it is the only way to restart a VM that is on hold
    // after an external migration (model/vm/hold.h), and the VM has already passed admission
    // control.
    if (body.kind == VmCommandKind::release) after.config.cluster.admission = Admission::warn;
  });
  return decision;
}

std::optional<Decision> decide(const ClusterState& state, const RestoreCommandEntry& body,
                               ClusterTime now, ScratchState& scratch) {
  const auto id = vm_by_name(state, body.request.vm);
  if (!id || !restore_adds_demand(state.vms.at(*id), body.request)) return std::nullopt;
  Decision decision = decision_for(state);
  admit_vm_change(decision, state, *id, now, scratch, [&](ClusterState& after) {
    after.vms.at(*id).disks.restore = VmRestore{.order = *body.request.order, .starts_vm = true};
  });
  return decision;
}

// The reserve exists to make maintenance possible, so a drain only ever causes a warning.
std::optional<Decision> decide(const ClusterState& state, const NodeCommandEntry& body,
                               ClusterTime now, ScratchState& scratch) {
  const NodeId id = body.host.node;
  if (body.kind != NodeCommandKind::drain || body.for_shutdown || !state.nodes.contains(id) ||
      state.nodes.at(id).maintenance) {
    return std::nullopt;
  }
  const auto drain = [&](ClusterState& after) { after.nodes.at(id).maintenance = true; };
  Decision decision = decision_for(state);
  if (const auto denial = check_reserve(state, now, scratch, drain)) {
    decision.warning = notice::drain_reserve_warning(node_name(state, id), denial->reason);
  }
  return decision;
}

}  // namespace

Body prepare_proposal(const ClusterState& state, Body body, ClusterTime now) {
  ScratchState scratch;
  return prepare_proposal(state, std::move(body), now, scratch);
}

Body prepare_proposal(const ClusterState& state, Body body, ClusterTime now,
                      ScratchState& scratch) {
  std::visit(
      [&](auto& entry) {
        if constexpr (requires { entry.decision; }) {
          entry.decision = decide(state, entry, now, scratch);
        }
      },
      body);
  return body;
}

void project_command(ClusterState& copy, NodeId sender, const Body& body) {
  const Message header{copy.position.epoch, {}, copy.time, {}};
  ApplyContext context{copy, kNodeObserver, sender, header, {}};
  std::visit(
      [&](const auto& entry) {
        if constexpr (requires { entry.by; }) std::ignore = on(context, entry);
      },
      body);
  settle_tasks(copy, false);
}

const Decision* decision_of(const Body& body) {
  return std::visit(
      [](const auto& entry) -> const Decision* {
        if constexpr (requires { entry.decision; }) {
          if (entry.decision) return &*entry.decision;
        }
        return nullptr;
      },
      body);
}

bool may_need_decision(const Body& body) {
  if (const auto* vm = std::get_if<VmCommandEntry>(&body)) {
    return !is_stop(vm->kind) && vm->kind != VmCommandKind::unmanage &&
           vm->kind != VmCommandKind::migrate_cancel;
  }
  if (const auto* restore = std::get_if<RestoreCommandEntry>(&body)) {
    return restore->request.order && restore->request.order->instant;
  }
  const auto* node = std::get_if<NodeCommandEntry>(&body);
  return node != nullptr ? node->kind == NodeCommandKind::drain
                         : std::holds_alternative<ChangeConfiguration>(body);
}

ValidatedChange evaluate_change(const ClusterState& state, const ChangeConfiguration& change) {
  ValidatedChange validated = validate_change(state, change);
  if (first_error(validated.findings) != nullptr) return validated;
  ScratchState scratch;
  auto finding = reserve_finding(state, validated.next, change.force_vms, state.time, scratch);
  if (finding) validated.findings.push_back(std::move(*finding));
  return validated;
}

}  // namespace clusterd

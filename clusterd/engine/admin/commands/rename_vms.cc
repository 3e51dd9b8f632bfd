#include "clusterd/engine/admin/commands/rename_vms.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/vm_names.h"
#include "clusterd/model/config/standby_policy.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/renames.h"

namespace clusterd {
namespace {

constexpr std::uint32_t kRenameLevel = 4;

void rename_vm(ClusterState& state, const VmId& id, const std::string& to) {
  VmState& vm = state.vms.at(id);
  const std::string from = std::exchange(vm.name, to);
  std::string& domain = vm.live.domain_name;
  if (domain.empty()) domain = from;
  if (domain == to) domain.clear();
  const auto follow = [&](Task& task) {
    if (task.vm == id && task.subject == from) task.subject = to;
  };
  for (auto& [task_id, task] : state.tasks.open) follow(task);
  for (Task& task : state.tasks.ended) follow(task);
  std::vector<FormerName>& names = state.former_names;
  if (names.size() == kFormerNamesLimit) names.erase(names.begin());
  names.push_back({id, from, state.next_event});
  record(state, EventKind::configuration, std::nullopt, id, notice::vm_renamed(from, to));
}

// These records name a VM without its UUID.
void rename_in_records(ClusterState& state, const VmRenames& renames) {
  for (const auto& [name, volume] : decltype(state.volumes.records)(state.volumes.records)) {
    if (!renames.contains(volume.vm)) continue;
    Volume renamed = volume;
    renamed.vm = renames.at(volume.vm);
    state.volumes.records.insert_or_assign(name, std::move(renamed));
  }
  for (auto& [plan, tests] : state.sites.tests) {
    if (!tests.last) continue;
    for (TestedVm& tested : tests.last->result.vms) tested.name = name_after(renames, tested.name);
  }
}

std::optional<Notice> rename_blocker(const ClusterState& state, const std::string& name,
                                     Purpose purpose) {
  const RecoveryPlan* plan = received_plan_of(state.config, name);
  if (plan != nullptr && purpose != Purpose::offer) {
    return notice::config_vm_is_standby(name, plan->site);
  }
  const VmId& id = state.config.vms.at(name).domain.uuid;
  // A start that is not dispatched yet could give the domain either name.
  if (state.vms.at(id).operation) return notice::operation_in_progress(name);
  if (is_canary(state, id)) return notice::rename_canary(name);
  for (const auto& [task, job] : state.volumes.jobs) {
    const auto& clone = job.order.content.clone;
    if (job.order.vm == name || (clone && clone->vm == name)) {
      return notice::rename_during_clone(name, task.str());
    }
  }
  return std::nullopt;
}

// The VM could neither start on that node nor migrate to it.
std::optional<Notice> undeclared_namesake(const ClusterState& state, const std::string& name) {
  for (const auto& [node_id, node] : state.nodes) {
    for (const auto& [id, domain] : node.facts.undeclared) {
      if (domain.name == name && !state.vms.contains(id) && !is_dead(state, {node_id, node.boot})) {
        return notice::rename_name_of_undeclared(name, node.name);
      }
    }
  }
  return std::nullopt;
}

}  // namespace

VmRenames renames_in(const ClusterState& state, const VmDeclarations& next) {
  return state.feature_level < kRenameLevel ? VmRenames() : renamed_vms(state.config.vms, next);
}

void rename_vms(ClusterState& state, const VmRenames& renames) {
  if (renames.empty()) return;
  state.config = with_renamed_vms(std::move(state.config), renames);
  for (const auto& [from, to] : renames) rename_vm(state, state.config.vms.at(to).domain.uuid, to);
  rename_in_records(state, renames);
}

void adopt_domain_name(const ClusterState& state, const VmId& id, VmState& vm) {
  if (state.feature_level < kRenameLevel) return;
  for (const auto& [host, observed] : vm.holders) {
    const auto& domains = state.nodes.at(host.node).facts.undeclared;
    const auto found = domains.find(id);
    if (found == domains.end() || found->second.name == vm.name) continue;
    if (is_name(found->second.name)) vm.live.domain_name = found->second.name;
  }
}

std::vector<Finding> check_vm_names(const ClusterState& state, const VmRenames& renames,
                                    const VmDeclarations& declared, Purpose purpose) {
  std::vector<Finding> findings;
  for (const auto& [from, to] : renames) {
    auto blocker = rename_blocker(state, from, purpose);
    if (!blocker) blocker = undeclared_namesake(state, to);
    if (blocker) findings.push_back({"vms." + to, std::move(*blocker)});
  }
  const auto has_its_name = [&](const auto& vm) {
    const auto stored = state.config.vms.find(vm.first);
    return stored != state.config.vms.end() && stored->second.domain.uuid == vm.second.domain.uuid;
  };
  if (std::ranges::all_of(declared, has_its_name)) return findings;
  // Both domains would need the same name, and the same file for their UEFI variables.
  for (const auto& [id, vm] : state.vms) {
    const bool may_run = !vm.holders.empty() || vm.stale_target || vm.hold;
    const bool is_renamed = !vm.tombstone && renames.contains(vm.name);
    if (!may_run || (vm.live.domain_name.empty() && !is_renamed)) continue;
    // A restore prepares a domain with the new name, but stops the running one only later.
    const bool has_old_domain = active_on(vm) && !vm.live.domain_name.empty();
    const std::string& name = has_old_domain ? vm.live.domain_name : domain_name_of(vm);
    const auto other = declared.find(name);
    if (other == declared.end() || other->second.domain.uuid == id) continue;
    if (vm_by_name(state, name) == other->second.domain.uuid) continue;  // it has the name already
    findings.push_back({"vms." + name, notice::rename_domain_name_in_use(name, vm.name)});
  }
  return findings;
}

}  // namespace clusterd

#include "clusterd/engine/data/sites/disk_differences.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

using TargetsByVm = std::map<VmId, std::set<std::string>>;

// Returns at most kMaxPendingDisks targets under which only one side writes a certain disk.
std::set<std::string> differing_targets(const Signatures& one, const Signatures& other) {
  std::set<std::string> targets;
  for (const auto& [from, to] : {std::pair(&one, &other), std::pair(&other, &one)}) {
    for (const auto& [key, disk] : *from) {
      if (!disk.written || !key.starts_with(kDiskKey)) continue;
      const DeviceSignature* same = find_device(*to, key);
      if (same != nullptr && same->written && is_same_disk(same->source, disk.source)) continue;
      if (targets.size() < kMaxPendingDisks) targets.insert(key.substr(kDiskKey.size()));
    }
  }
  return targets;
}

// The home site keeps its own read-only disks, so one that was attached here does not return there.
void add_own_read_only_disks(const VmState& vm, std::set<std::string>& targets) {
  for (const auto& [key, device] : vm.definition.changes) {
    if (!device || !is_read_only_disk(key, device->signature)) continue;
    if (targets.size() < kMaxPendingDisks) targets.insert(key.substr(kDiskKey.size()));
  }
}

bool is_replicated_by_storage(const ClusterState& state, const std::string& name) {
  const auto declared = state.config.recovery_plans.find(name);
  return declared != state.config.recovery_plans.end() && !declared->second.storage_adapter.empty();
}

// Returns the declared disks of the replicas whose point may be older than that declaration.
TargetsByVm disks_newer_than_points(const ClusterState& state, const PlanState& plan,
                                    const std::map<VmId, VmReplication>& observed) {
  TargetsByVm disks;
  for (const auto& [id, member] : plan.vms) {
    if (!member.has_point || member.disks_changed == ClusterTime{}) continue;
    if (observed.contains(id) && observed.at(id).newest > member.disks_changed) continue;
    const auto vm = state.vms.find(id);
    const DomainFacts* domain =
        vm == state.vms.end() ? nullptr : effective_domain(state, vm->second);
    if (domain != nullptr) disks[id] = differing_targets(domain->signatures, {});
  }
  return disks;
}

}  // namespace

TargetsByVm pending_disks(const ClusterState& state, const PlanState& plan) {
  TargetsByVm pending;
  for (const auto& [id, member] : plan.vms) {
    const auto vm = state.vms.find(id);
    if (member.disks != DiskRole::live || vm == state.vms.end()) continue;
    const DomainFacts* next = effective_domain(state, vm->second);
    if (next == nullptr) continue;
    std::set<std::string> targets;
    if (!vm->second.holders.empty()) {
      targets = differing_targets(vm->second.definition.running, next->signatures);
    }
    if (!plan.home) add_own_read_only_disks(vm->second, targets);
    if (!targets.empty()) pending[id] = std::move(targets);
  }
  return pending;
}

void follow_pending_disks(const ClusterState& state, const std::string& name, PlanState& plan) {
  const PlanView* view = peer_view(state, name);
  if (view == nullptr || plan.is_owner() || !is_replicated_by_storage(state, name)) return;
  for (auto& [id, member] : plan.vms) {
    if (view->pending_disks.contains(id)) {
      member.disks_changed = limits::kLatest;
    } else if (member.disks_changed == limits::kLatest) {
      member.disks_changed = date_of(state, state.time);
    }
  }
}

void follow_offered_disks(ClusterState& state, const std::string& name,
                          const VmDeclarations& next) {
  const auto plan = state.sites.plans.find(name);
  if (plan == state.sites.plans.end() || !is_replicated_by_storage(state, name)) return;
  for (const auto& [vm, declaration] : next) {
    const auto member = plan->second.vms.find(declaration.domain.uuid);
    const auto before = state.config.vms.find(vm);
    if (member == plan->second.vms.end() || before == state.config.vms.end() ||
        differing_targets(before->second.domain.signatures, declaration.domain.signatures)
            .empty()) {
      continue;
    }
    member->second.disks_changed = date_of(state, state.time);
  }
}

std::set<std::string> disks_omitted_by(const ClusterState& state, const VmState& vm,
                                       const VmReplication& latest) {
  std::set<std::string> keys;
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain == nullptr || latest.sources.empty()) return keys;
  for (const auto& [key, disk] : domain->signatures) {
    const auto is_it = [&own = disk.source](const auto& one) { return is_same_disk(one, own); };
    if (disk.written && key.starts_with(kDiskKey) && std::ranges::none_of(latest.sources, is_it)) {
      keys.insert(key);
    }
    // Only a point from the home site has a size.
    if (latest.size && is_read_only_disk(key, disk) && vm.definition.changes.contains(key)) {
      keys.insert(key);
    }
  }
  return keys;
}

std::optional<Notice> disk_difference(const ClusterState& state, const SiteCommand& request,
                                      const std::map<VmId, VmReplication>& observed) {
  SiteCommand trial = request;
  trial.dry_run = true;
  if (site_command_blocker(state, trial)) return std::nullopt;
  const PlanState& plan = state.sites.plans.at(request.plan);
  const PlanView* view = peer_view(state, request.plan);
  TargetsByVm disks;
  if (request.kind == SiteOpKind::failover && !plan.is_owner()) {
    disks = disks_newer_than_points(state, plan, observed);
  } else if (request.kind == SiteOpKind::switchover && !plan.operation) {
    disks = pending_disks(state, plan);
  } else if (request.kind == SiteOpKind::failback && !plan.operation && !plan.is_owner() && view) {
    disks = view->pending_disks;
  }
  std::vector<Notice> vms;
  for (const auto& [id, targets] : disks) {
    if (plan.vms.contains(id)) vms.push_back(notice::plan_disks_of_vm(vm_name(state, id), targets));
  }
  if (vms.empty()) return std::nullopt;
  const auto& difference = request.kind == SiteOpKind::failover
                               ? notice::plan_mirrored_disks_changed
                               : notice::plan_disks_pending;
  return difference(abbreviated_list(std::move(vms)));
}

std::optional<Notice> size_difference(const ClusterState& state, const SiteCommand& request,
                                      const std::map<VmId, VmReplication>& observed) {
  const PlanState& plan = state.sites.plans.at(request.plan);
  const bool moves_vms = plan.is_owner()
                             ? request.kind == SiteOpKind::switchover && !plan.operation
                             : request.kind == SiteOpKind::failover ||
                                   (request.kind == SiteOpKind::failback && !plan.operation);
  std::vector<Notice> vms;
  for (const auto& [id, latest] : observed) {
    if (!moves_vms || !plan.vms.contains(id)) continue;
    std::set<std::string> targets;
    for (const PointDisk& disk : latest.disks) {
      if (latest.enlarged.contains(disk.id)) targets.insert(disk.target);
    }
    if (!targets.empty()) vms.push_back(notice::plan_disks_of_vm(vm_name(state, id), targets));
  }
  if (vms.empty()) return std::nullopt;
  return notice::plan_devices_larger(abbreviated_list(std::move(vms)));
}

}  // namespace clusterd

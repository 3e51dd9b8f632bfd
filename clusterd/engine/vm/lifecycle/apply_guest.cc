#include "clusterd/engine/vm/lifecycle/apply_guest.h"

#include <utility>

#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Keeps only the probes that are declared now, which bounds the record.
void add_proof(const HealthPolicy* policy, const GuestProof& added, GuestProof& proven) {
  proven.agent = proven.agent || added.agent;
  if (policy == nullptr) return;
  const std::set<Digest> before = std::exchange(proven.probes, {});
  for (const Probe& probe : policy->probes) {
    const Digest digest = probe_digest(*policy, probe);
    if (before.contains(digest) || added.probes.contains(digest)) proven.probes.insert(digest);
  }
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportGuest& body) {
  ClusterState& state = entry.state;
  if (auto rejection = upgrade_blocker(state, kGuestRecordLevel)) return rejection;
  const auto host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return notice::unknown_vm(body.vm.str());
  VmState& vm = found->second;
  if (!vm.holders.contains(*host)) {
    return notice::node_not_holder(vm.name, node_name(state, host->node));
  }
  if (body.resets != vm.guest.resets) return notice::stale_generation(vm.name);
  add_proof(health_policy(state, vm), body.proven, vm.guest.proven);
  vm.guest.rebooted = body.rebooted;
  if (!body.diagnostics.empty())
    record_diagnostics(state, body.vm, vm, host->node, body.diagnostics);
  update_pending_boot(state, body.vm, vm);
  return std::nullopt;
}

void update_pending_boot(ClusterState& state, VmId id, VmState& vm) {
  if (state.feature_level < kGuestRecordLevel || !active_on(vm)) return;
  std::optional<PendingBoot>& boot = vm.guest.boot;
  if (!missing_checks(state, vm).expected.empty()) {
    if (!boot) boot = PendingBoot{.since = state.time};
  } else if (const auto ended = std::exchange(boot, std::nullopt)) {
    const Duration took = state.time - ended->since;
    if (took < health_settings(state, vm).boot_grace) return;
    if (guest_evidence(state, vm) != GuestEvidence::answered) return;
    record(state, EventKind::vm_healthy, active_on(vm)->node, id,
           notice::vm_came_up_late(vm.name, took));
  }
}

void renew_pending_boot(const ClusterState& state, VmState& vm) {
  if (!vm.guest.boot) return;
  vm.guest.boot = PendingBoot{.since = state.time};
}

void record_diagnostics(ClusterState& state, VmId id, VmState& vm, NodeId node,
                        const std::string& name) {
  if (auto& boot = vm.guest.boot) {
    if (boot->saved_on == node && boot->diagnostics == name) return;
    boot->saved_on = node;
    boot->diagnostics = name;
  }
  record(state, EventKind::vm_diagnostics, node, id,
         notice::vm_diagnostics_saved(vm.name, node_name(state, node), name));
}

std::optional<Notice> reset_health(ClusterState& state, VmId id, VmState& vm) {
  if (auto rejection = upgrade_blocker(state, kGuestRecordLevel)) return rejection;
  vm.guest = GuestRecord{.resets = vm.guest.resets + 1};
  for (auto& [host, observed] : vm.holders) observed.passed_checks.clear();
  record(state, EventKind::command, std::nullopt, id, notice::command_reset_health(vm.name));
  update_pending_boot(state, id, vm);
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd

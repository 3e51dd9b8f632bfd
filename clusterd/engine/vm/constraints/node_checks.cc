#include "clusterd/engine/vm/constraints/node_checks.h"

#include <algorithm>
#include <charconv>
#include <iterator>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"
#include "clusterd/engine/vm/constraints/core_flag.h"
#include "clusterd/engine/vm/constraints/cpu_checks.h"
#include "clusterd/engine/vm/constraints/run_failures.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/readiness/uplinks.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/firmware.h"
#include "clusterd/notices/hardware.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd::node_checks {
namespace {

// "pc-i440fx-7.2" has the family "pc-i440fx" and the version {7, 2}. Other forms have no version.
struct MachineType {
  std::string_view family;
  std::vector<std::uint64_t> version;
};

MachineType machine_type(std::string_view name) {
  MachineType type;
  const auto dash = name.rfind('-');
  if (dash == std::string_view::npos) return type;
  type.family = name.substr(0, dash);
  const char* at = name.data() + dash + 1;
  const char* const end = name.data() + name.size();
  while (at != end) {
    std::uint64_t number = 0;
    const auto [rest, problem] = std::from_chars(at, end, number);
    const bool more = rest != end;
    if (problem != std::errc() || (more && (*rest != '.' || rest + 1 == end))) return {};
    type.version.push_back(number);
    at = more ? rest + 1 : end;
  }
  return type;
}

// Names the node's newest version of the machine type, if the required version is even newer.
Notice describe_missing_machine(const std::string& wanted, const std::set<std::string>& has) {
  const MachineType type = machine_type(wanted);
  std::optional<std::string> newest;
  std::vector<std::uint64_t> version;
  for (const std::string& name : has) {
    MachineType one = machine_type(name);
    if (one.version.empty() || one.family != type.family || one.version <= version) continue;
    newest = name;
    version = std::move(one.version);
  }
  if (version >= type.version) newest.reset();
  return notice::excluded_machine_type(wanted, newest);
}

std::optional<Exclusion> check_machine(const std::string& machine, NodeId node,
                                       const HostFacts& facts, Detail detail) {
  if (machine.empty() || facts.machines.empty() || facts.machines.contains(machine)) {
    return std::nullopt;
  }
  return exclude(node, ExclusionKind::machine, detail,
                 [&] { return describe_missing_machine(machine, facts.machines); });
}

bool is_other_vendor(const DomainCpu& cpu, const HostFacts& facts) {
  return !cpu.vendor.empty() && !facts.cpu_vendor.empty() && cpu.vendor != facts.cpu_vendor;
}

bool cpu_fits(const DomainCpu& cpu, const HostFacts& facts) {
  if (cpu.mode != CpuMode::custom || !cpu.checked) return true;
  if (is_other_vendor(cpu, facts)) return false;
  return cpu.model.empty() || facts.cpu_models.empty() || facts.cpu_models.count(cpu.model) != 0;
}

std::optional<Exclusion> not_ready(const PlacementNode& node, std::optional<Notice> reason) {
  if (!reason) return std::nullopt;
  return Exclusion{node.id, ExclusionKind::not_ready, std::move(reason)};
}

// Returns the results of the node's readiness checks as the reason.
Exclusion with_findings(const PlacementVm& vm, const PlacementNode& node, Detail detail) {
  return exclude(node.id, ExclusionKind::not_ready, detail, [&] {
    return notice::excluded_not_ready(describe_problems(vm.cluster(), vm.state(), node.id));
  });
}

// A node reports no such finding for a VM if the marker shows that it has different storage.
bool has_record_finding(const PlacementVm& vm, const PlacementNode& node) {
  const NeedProblems& problems = vm.state().readiness.unready.get(node.id);
  return !problems.empty() && is_from_use_record(problems.front().cause);
}

std::optional<Exclusion> with_condition(const PlacementNode& node,
                                        const std::optional<ConditionKey>& key, Detail detail) {
  if (!key) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail, [&] {
    return notice::excluded_condition(describe(*key, node.state->conditions.at(*key)));
  });
}

// A doubt does not overrule the target that an operator has chosen.
bool is_requested_target(const PlacementVm& vm, const PlacementNode& node) {
  const auto& requested = vm.state().migration.requested;
  return requested && requested->to == node.id;
}

}  // namespace

// ---- The node ----

std::optional<Exclusion> has_hypervisor(const PlacementVm&, const PlacementNode& node, Detail) {
  const bool is_quorum = node.declaration != nullptr && node.declaration->role == NodeRole::quorum;
  return is_quorum ? node.excluded : std::nullopt;
}

std::optional<Exclusion> accepts_vms(const PlacementVm&, const PlacementNode& node, Detail) {
  return node.excluded;
}

std::optional<Exclusion> works_on_disks(const PlacementVm& vm, const PlacementNode& node,
                                        Detail detail) {
  if (is_fit_for_disk_work(vm.cluster(), node.id)) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail, notice::excluded_from_disk_work);
}

// ---- The rules and the hardware ----

std::optional<Exclusion> check_declarations(const std::set<std::string>& needs,
                                            const PlacementRules& rules, NodeId node,
                                            const std::string& name,
                                            const NodeDeclaration* declaration, Detail detail) {
  if (declaration != nullptr && declaration->role == NodeRole::quorum) {
    return exclude(node, ExclusionKind::exclusive, detail, notice::excluded_quorum_node);
  }
  const std::set<std::string> nothing;
  const std::set<std::string>& provides = declaration ? declaration->provides : nothing;
  if (!std::includes(provides.begin(), provides.end(), needs.begin(), needs.end())) {
    return exclude(node, ExclusionKind::requires_, detail, [&] {
      std::vector<std::string> missing;
      std::ranges::set_difference(needs, provides, std::back_inserter(missing));
      return notice::excluded_requires(missing);
    });
  }
  if (!rules.allow.empty() && rules.allow.count(name) == 0) {
    return exclude(node, ExclusionKind::allow, detail,
                   [&] { return notice::excluded_allow(rules.allow); });
  }
  if (rules.avoid.count(name) != 0) {
    return exclude(node, ExclusionKind::avoid, detail, notice::excluded_avoid);
  }
  if (declaration != nullptr && declaration->exclusive && rules.allow.count(name) == 0) {
    return exclude(node, ExclusionKind::exclusive, detail, notice::excluded_exclusive);
  }
  if (const std::string* const label = unmatched_label(rules, declaration)) {
    return exclude(node, ExclusionKind::node_selector, detail, [&] {
      return notice::excluded_node_selector(*label, rules.node_selector.at(*label));
    });
  }
  return std::nullopt;
}

// The node's facts apply to one virtualization type only: the
// capabilities of KVM imply nothing about emulation.
std::optional<Exclusion> check_hardware(const ClusterState& state, const ResolvedVm& vm,
                                        NodeId node, const NodeState& host, Detail detail) {
  const HostFacts& facts = host.facts;
  if (facts.virt_type.empty() || facts.virt_type != vm.virt_type) return std::nullopt;
  if (auto missing = check_machine(vm.machine, node, facts, detail)) return missing;
  if (facts.address_bits != 0 && facts.address_bits < vm.address_bits) {
    return exclude(node, ExclusionKind::cpu, detail, [&] {
      return notice::excluded_address_bits(facts.address_bits, vm.address_bits);
    });
  }
  if (cpu_fits(vm.cpu, facts)) return check_cpu_features(state, vm, node, host, detail);
  return exclude(node, ExclusionKind::cpu, detail, [&] {
    return is_other_vendor(vm.cpu, facts)
               ? notice::excluded_cpu_vendor(vm.cpu.vendor, facts.cpu_vendor)
               : notice::excluded_cpu_model(vm.cpu.model);
  });
}

std::optional<Exclusion> declared_rules(const PlacementVm& vm, const PlacementNode& node,
                                        Detail detail) {
  const ResolvedVm& rules = vm.rules();
  return check_declarations(rules.requires_, rules.placement, node.id, node.state->name,
                            node.declaration, detail);
}

std::optional<Exclusion> hardware(const PlacementVm& vm, const PlacementNode& node, Detail detail) {
  return check_hardware(vm.cluster(), vm.rules(), node.id, *node.state, detail);
}

std::optional<Exclusion> running_machine(const PlacementVm& vm, const PlacementNode& node,
                                         Detail detail) {
  const HostFacts& facts = node.state->facts;
  if (facts.virt_type != vm.rules().virt_type) return std::nullopt;
  return check_machine(vm.state().definition.machine, node.id, facts, detail);
}

std::optional<Exclusion> running_topology(const PlacementVm& vm, const PlacementNode& node,
                                          Detail detail) {
  if (vm.source().value_or(node.id) == node.id) return std::nullopt;
  const auto refusal = core_flag_refusal(vm.state().definition.core_flag, node.state->facts);
  if (!refusal) return std::nullopt;
  return exclude(node.id, ExclusionKind::cpu, detail, [&] { return *refusal; });
}

// ---- Storage ----

std::optional<Exclusion> required_storage(const PlacementVm& vm, const PlacementNode& node,
                                          Detail detail) {
  for (const std::string& need : vm.rules().requires_) {
    const auto* const problem = storage_problem(vm.cluster(), node.id, need);
    if (problem == nullptr) continue;
    return exclude(node.id, ExclusionKind::requires_, detail,
                   [&] { return notice::excluded_storage_lost(need, *problem); });
  }
  return std::nullopt;
}

std::optional<Exclusion> shared_file_systems(const PlacementVm& vm, const PlacementNode& node,
                                             Detail detail) {
  for (const auto& reported : node.state->storages) {
    const std::string& name = reported.first;
    const auto* const problem = storage_problem(vm.cluster(), node.id, name);
    if (problem == nullptr || !uses_storage(vm.cluster(), vm.state(), name)) continue;
    return exclude(node.id, ExclusionKind::requires_, detail,
                   [&] { return notice::excluded_storage_lost(name, *problem); });
  }
  return std::nullopt;
}

std::optional<Exclusion> usable_storage(const PlacementVm& vm, const PlacementNode& node, Detail) {
  return not_ready(node, vm_storage().unusable_on(vm.cluster(), vm.state(), node.id));
}

std::optional<Exclusion> shared_storage(const PlacementVm& vm, const PlacementNode& node, Detail) {
  return not_ready(node, vm_storage().unshared_with(vm.cluster(), vm.state(), node.id));
}

std::optional<Exclusion> open_storage(const PlacementVm& vm, const PlacementNode& node, Detail) {
  return not_ready(node, vm_storage().closed_on(vm.cluster(), vm.state(), node.id));
}

std::optional<Exclusion> trusted_storage(const PlacementVm& vm, const PlacementNode& node, Detail) {
  if (is_requested_target(vm, node)) return std::nullopt;
  return not_ready(node, vm_storage().doubt_on(vm.cluster(), vm.state(), node.id));
}

// ---- Readiness ----

std::optional<Exclusion> same_storage(const PlacementVm& vm, const PlacementNode& node,
                                      Detail detail) {
  if (readiness_on(vm.state(), node.id) != Readiness::different_storage) return std::nullopt;
  if (has_record_finding(vm, node)) return std::nullopt;
  return with_findings(vm, node, detail);
}

std::optional<Exclusion> current_disks(const PlacementVm& vm, const PlacementNode& node,
                                       Detail detail) {
  if (!has_record_finding(vm, node)) return std::nullopt;
  return with_findings(vm, node, detail);
}

std::optional<Exclusion> proven_disks(const PlacementVm& vm, const PlacementNode& node,
                                      Detail detail) {
  const VmState& state = vm.state();
  // The reference node cannot prove anything by comparing its storage with itself. It must still
  // have checked since its boot, because it may have booted without the shared storage.
  const bool is_reference =
      reference_node(state).value_or(node.id) == node.id && !is_check_pending(state, node.id);
  const bool is_proven = disk_readiness(vm.cluster(), state, node.id) == Readiness::ready;
  if (is_reference || is_proven) return std::nullopt;
  return with_findings(vm, node, detail);
}

std::optional<Exclusion> working_disks(const PlacementVm& vm, const PlacementNode& node,
                                       Detail detail) {
  if (disk_readiness(vm.cluster(), vm.state(), node.id) != Readiness::failed) return std::nullopt;
  return with_findings(vm, node, detail);
}

std::optional<Exclusion> passed_checks(const PlacementVm& vm, const PlacementNode& node,
                                       Detail detail) {
  if (readiness_on(vm.state(), node.id) != Readiness::failed) return std::nullopt;
  return with_findings(vm, node, detail);
}

std::optional<Exclusion> known_readiness(const PlacementVm& vm, const PlacementNode& node,
                                         Detail detail) {
  if (readiness_on(vm.state(), node.id) != Readiness::unknown) return std::nullopt;
  if (is_requested_target(vm, node)) return std::nullopt;
  return with_findings(vm, node, detail);
}

std::optional<Exclusion> connected_bridges(const PlacementVm& vm, const PlacementNode& node,
                                           Detail detail) {
  const auto bridge = isolated_bridge(vm.cluster(), vm.state(), node.id);
  if (!bridge) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail, [&] {
    const Needs needs = needs_of(vm.cluster(), vm.state());
    return notice::excluded_not_ready(
        std::vector{describe(problem_of(vm.cluster(), *bridge), needs, vm.state())});
  });
}

// ---- The state of the host ----

std::optional<Exclusion> no_stray_definition(const PlacementVm& vm, const PlacementNode& node,
                                             Detail detail) {
  const auto& strays = node.state->facts.stray_definitions;
  const auto stray = strays.find(vm_declaration(vm.cluster(), vm.state())->domain.uuid);
  if (stray == strays.end()) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail,
                 [&] { return notice::excluded_stray_definition(stray->second.str()); });
}

std::optional<Exclusion> firmware_key(const PlacementVm& vm, const PlacementNode& node,
                                      Detail detail) {
  if (!lacks_firmware_key(vm.state(), node.id, node.state->facts)) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail, notice::excluded_firmware_key);
}

std::optional<Exclusion> working_networks(const PlacementVm& vm, const PlacementNode& node,
                                          Detail detail) {
  return with_condition(node, network_condition(vm.cluster(), vm.state(), node.id), detail);
}

std::optional<Exclusion> not_evacuated(const PlacementVm& vm, const PlacementNode& node,
                                       Detail detail) {
  const auto key = host_condition(vm.cluster(), node.id, ConditionPolicy::evacuate);
  return with_condition(node, key, detail);
}

std::optional<Exclusion> not_avoided(const PlacementVm& vm, const PlacementNode& node,
                                     Detail detail) {
  const auto key = host_condition(vm.cluster(), node.id, ConditionPolicy::avoid);
  return with_condition(node, key, detail);
}

std::optional<Exclusion> runs_vms(const PlacementVm& vm, const PlacementNode& node, Detail detail) {
  const VmDeclaration* declaration = vm_declaration(vm.cluster(), vm.state());
  const VmId& id = declaration->domain.uuid;
  if (!fails_to_run(*node.state, id)) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail,
                 [&] { return describe_run_failure(*node.state, id); });
}

std::optional<Exclusion> steady(const PlacementVm& vm, const PlacementNode& node, Detail detail) {
  if (quarantined_until(*node.state, node.now)) {
    return exclude(node.id, ExclusionKind::not_ready, detail, notice::excluded_quarantined);
  }
  if (!avoids(vm.state(), node.id, node.now)) return std::nullopt;
  return exclude(node.id, ExclusionKind::not_ready, detail, notice::excluded_after_failures);
}

std::optional<Exclusion> no_stale_target(const PlacementVm& vm, const PlacementNode& node, Detail) {
  if (vm.state().stale_target->executor.node != node.id) return std::nullopt;
  return Exclusion{node.id, ExclusionKind::migration, notice::excluded_stale_target()};
}

// ---- Fault tolerance ----

std::optional<Exclusion> runs_pairs(const PlacementVm& vm, const PlacementNode& node, Detail) {
  return not_ready(node, pair_blocker(vm.cluster(), node.id));
}

std::optional<Exclusion> runs_alone(const PlacementVm& vm, const PlacementNode& node, Detail) {
  if (!is_replicable(vm.state())) return std::nullopt;
  return not_ready(node, notice::excluded_optional_handover());
}

}  // namespace clusterd::node_checks

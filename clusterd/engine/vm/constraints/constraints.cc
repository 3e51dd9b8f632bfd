#include "clusterd/engine/vm/constraints/constraints.h"

#include <algorithm>
#include <set>
#include <tuple>

#include "clusterd/base/assert.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/guest_recovery.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/model/config/address_space.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {

namespace {

Exclusion non_member_exclusion(const ClusterState& state, NodeId id, const NodeState& node) {
  if (state.view.daemon_down.contains(id)) {
    return {id, ExclusionKind::daemon_down, notice::excluded_daemon_down()};
  }
  if (node.loss) return {id, ExclusionKind::lost, notice::excluded_lost()};
  if (node.clean_shutdown) return {id, ExclusionKind::offline, notice::excluded_offline()};
  return {id, ExclusionKind::not_a_member, notice::excluded_not_member()};
}

// Before the first configuration is applied, no node counts as undeclared.
bool is_undeclared(const ClusterState& state, const NodeState& node) {
  return state.config.version.value != 0 && state.config.nodes.count(node.name) == 0;
}

}  // namespace

Notice describe(const Exclusion& exclusion) {
  CLUSTERD_ASSERT(exclusion.detail.has_value());
  return *exclusion.detail;
}

std::optional<Exclusion> node_exclusion(const ClusterState& state, NodeId id, ClusterTime now) {
  const auto found = state.nodes.find(id);
  if (found == state.nodes.end()) {
    return Exclusion{id, ExclusionKind::not_a_member, notice::excluded_never_joined()};
  }
  const NodeState& node = found->second;
  if (is_quorum_node(state, id)) {
    return Exclusion{id, ExclusionKind::exclusive, notice::excluded_quorum_node()};
  }
  const Member* member = member_of(state, id);
  if (member == nullptr) return non_member_exclusion(state, id, node);
  if (is_suspect(state, id)) return Exclusion{id, ExclusionKind::lost, notice::excluded_suspect()};
  if (node.dead.count(member->boot) != 0) {
    return Exclusion{id, ExclusionKind::fenced_but_alive, notice::excluded_fenced_but_alive()};
  }
  if (node.clean_shutdown && node.clean_shutdown->boot == member->boot) {
    return Exclusion{id, ExclusionKind::not_a_member, notice::excluded_shutting_down()};
  }
  switch (member->phase) {
    case MemberPhase::synced:
      break;
    case MemberPhase::joining:
      return Exclusion{id, ExclusionKind::not_synced, notice::excluded_joining()};
    case MemberPhase::demoted:
      return Exclusion{id, ExclusionKind::not_synced, notice::excluded_demoted()};
    case MemberPhase::unwritable:
      return Exclusion{id, ExclusionKind::daemon_down, notice::excluded_unwritable()};
  }
  if (!member->inventory_done) {
    return Exclusion{id, ExclusionKind::inventory, notice::excluded_inventory_pending()};
  }
  if (is_undeclared(state, node)) {
    return Exclusion{id, ExclusionKind::undeclared, notice::excluded_undeclared()};
  }
  // A node that has rejoined can still be hit by a power-off request that is in flight (R19).
  if (node.power && node.power->kind == PowerOpKind::fence) {
    return Exclusion{id, ExclusionKind::fencing, notice::excluded_fencing()};
  }
  if (node.settle_until > now) {
    return Exclusion{id, ExclusionKind::settling, notice::excluded_post_fence_delay()};
  }
  if (node.maintenance) {
    return Exclusion{id, ExclusionKind::maintenance, notice::excluded_maintenance()};
  }
  if (const auto problem = node_problem(state, id)) {
    return Exclusion{id, ExclusionKind::hypervisor, notice::excluded_hypervisor(*problem)};
  }
  return std::nullopt;
}

RuleKey::RuleKey(const Configuration& config, const VmDeclaration& vm)
    : requires_(effective_value(config, vm, &VmPolicy::requires_)),
      placement_(effective_value(config, vm, &VmPolicy::placement)),
      domain_(&vm.domain),
      cpu_features_(&vm.hardware.cpu_features),
      address_bits_(required_host_bits(vm.hardware, vm.domain.size.memory)) {
  if (requires_ != nullptr && requires_->empty()) requires_ = nullptr;
  if (placement_ != nullptr && placement_->allow.empty() && placement_->avoid.empty() &&
      placement_->node_selector.empty()) {
    placement_ = nullptr;
  }
}

bool RuleKey::operator<(const RuleKey& other) const {
  static const std::set<std::string> nothing;
  const auto or_empty = [](const std::set<std::string>* set) -> const std::set<std::string>& {
    return set == nullptr ? nothing : *set;
  };
  const auto rules_of = [&](const RuleKey& rule) {
    static const PlacementRules no_rules;
    const PlacementRules& rules = rule.placement_ == nullptr ? no_rules : *rule.placement_;
    return std::tie(or_empty(rule.requires_), rules.allow, rules.avoid, rules.node_selector);
  };
  const auto hardware_of = [](const DomainFacts& domain) {
    return std::tie(domain.virt_type, domain.machine, domain.cpu.mode, domain.cpu.model,
                    domain.cpu.vendor, domain.cpu.checked);
  };
  // Most VMs have no such rules, or those of one profile.
  const bool shared = requires_ == other.requires_ && placement_ == other.placement_;
  if (!shared && rules_of(*this) != rules_of(other)) return rules_of(*this) < rules_of(other);
  if (*cpu_features_ != *other.cpu_features_) return *cpu_features_ < *other.cpu_features_;
  if (address_bits_ != other.address_bits_) return address_bits_ < other.address_bits_;
  return hardware_of(*domain_) < hardware_of(*other.domain_);
}

std::optional<Exclusion> room_exclusion(NodeId node, const NodeCapacity& capacity,
                                        const Demand& need, Detail detail, Mode mode) {
  const std::uint64_t qemu = mode == Mode::outside_margin ? need.vms * capacity.margin_per_vm : 0;
  const std::uint64_t memory_free = saturating_sub(capacity.memory_free(mode), qemu);
  const auto group_size = [&] { return need.vms > 1 ? std::optional(need.vms) : std::nullopt; };
  if (need.memory > memory_free) {
    // The difference is stated because the two sizes may be equal after rounding.
    return exclude(node, ExclusionKind::memory, detail, [&] {
      return notice::excluded_memory(Bytes{need.memory}, Bytes{memory_free},
                                     Bytes{need.memory - memory_free}, group_size());
    });
  }
  if (need.vcpus > capacity.vcpus_free()) {
    return exclude(node, ExclusionKind::vcpus, detail, [&] {
      return notice::excluded_vcpus(need.vcpus, capacity.vcpus_free(), group_size());
    });
  }
  return std::nullopt;
}

// ---- rules between VMs ---------------------------------------------------------------------

namespace {

bool declared_preemptible(const ClusterState& state, const VmId& id) {
  const auto known = state.vms.find(id);
  if (known == state.vms.end()) return false;
  const VmDeclaration* vm = vm_declaration(state, known->second);
  if (vm == nullptr) return false;
  const bool* preemptible = effective_value(state.config, *vm, &VmPolicy::preemptible);
  return preemptible != nullptr && *preemptible;
}

}  // namespace

bool is_preemptible(const ClusterState& state, const Relations& relations, const VmId& vm) {
  const std::vector<VmId>& group = relations.of(vm).group;
  return declared_preemptible(state, vm) &&
         std::all_of(group.begin(), group.end(),
                     [&](const VmId& other) { return declared_preemptible(state, other); });
}

Mode mode_of(const ClusterState& state, const Relations& relations, const VmId& vm) {
  const auto known = state.vms.find(vm);
  const bool ran = known != state.vms.end() && ran_before(known->second);
  return ran && !is_preemptible(state, relations, vm) ? Mode::degraded : Mode::normal;
}

bool Assignments::on(const VmId& vm, NodeId node) const {
  const auto planned = planned_.find(vm);
  if (planned != planned_.end() && planned->second == node) return true;
  const auto known = state_.vms.find(vm);
  return known != state_.vms.end() && may_be_active_on(state_, known->second, node);
}

std::vector<NodeId> Assignments::stays_on(const VmId& vm) const {
  const auto planned = planned_.find(vm);
  if (planned != planned_.end()) return {planned->second};
  std::vector<NodeId> nodes;
  const auto known = state_.vms.find(vm);
  if (known == state_.vms.end() || leaving_.count(vm) != 0) return nodes;
  // A VM that is being stopped for a relocation no longer ties its affinity group to the node.
  const auto& operation = known->second.operation;
  const bool leaves = operation && operation->kind == VmOpKind::stop &&
                      (operation->cause == Cause::io_error || empties_node(operation->cause));
  if (leaves) return nodes;
  for (const auto& [host, observed] : known->second.holders) {
    if (is_lost(state_, host) || !may_be_active_on(state_, known->second, host.node)) continue;
    if (nodes.empty() || nodes.back() != host.node) nodes.push_back(host.node);
  }
  return nodes;
}

bool in_same_domain(const ClusterState& state, const std::string& label, NodeId a, NodeId b) {
  if (a == b) return true;
  const std::string* const one = label_value(node_declaration(state, a), label);
  const std::string* const other = label_value(node_declaration(state, b), label);
  return one != nullptr && other != nullptr && *one == *other;
}

std::optional<Exclusion> relation_exclusion(const ClusterState& state, const VmRelations& relations,
                                            const Assignments& assignments, const VmId& vm,
                                            NodeId node, Detail detail) {
  for (const VmId& other : relations.apart) {
    if (!assignments.on(other, node)) continue;
    return exclude(node, ExclusionKind::anti_affinity, detail, [&] {
      return contested_need(state, vm, other)
          .value_or(notice::excluded_anti_affinity(vm_name(state, other)));
    });
  }
  for (const auto& partner : relations.apart_by) {
    for (const auto& entry : state.nodes) {
      if (!assignments.on(partner.first, entry.first)) continue;
      if (!in_same_domain(state, partner.second, node, entry.first)) continue;
      return exclude(node, ExclusionKind::anti_affinity, detail, [&] {
        return notice::excluded_anti_affinity_domain(vm_name(state, partner.first),
                                                     entry.second.name, partner.second);
      });
    }
  }
  // If the group is already split, starting next to any member is better than staying down.
  std::optional<Exclusion> elsewhere;
  for (const VmId& other : relations.group) {
    if (other == vm) continue;
    const std::vector<NodeId> stays = assignments.stays_on(other);
    if (std::find(stays.begin(), stays.end(), node) != stays.end()) return std::nullopt;
    if (stays.empty() || elsewhere) continue;
    elsewhere = exclude(node, ExclusionKind::affinity, detail, [&] {
      return notice::excluded_affinity(vm_name(state, other), node_name(state, stays.front()));
    });
  }
  return elsewhere;
}

bool may_join_drained_group(const ClusterState& state, const VmRelations& relations, const VmId& vm,
                            NodeId node, ClusterTime now) {
  const auto excluded = node_exclusion(state, node, now);
  if (!excluded || excluded->kind != ExclusionKind::maintenance) return false;
  const NodeState& record = state.nodes.at(node);
  if (is_shutting_down(record) || record.power || node_problem(state, node)) return false;
  return std::ranges::any_of(relations.group, [&](const VmId& id) {
    const auto other = state.vms.find(id);
    if (id == vm || other == state.vms.end() || other->second.operation) return false;
    const VmState& member = other->second;
    const bool stays_up = should_run(member) || desired(member) == DesiredState::unmanaged;
    return stays_up && member.holders.size() == 1 &&
           active_on(member) == NodeBoot{node, record.boot};
  });
}

// ---- soft rules, and dependencies --------------------------------------------------------------

std::uint64_t violated_preferences(const VmRelations& relations, const Assignments& assignments,
                                   NodeId node) {
  std::uint64_t broken = 0;
  for (const VmId& other : relations.prefer_anti_affinity) {
    if (assignments.on(other, node)) ++broken;
  }
  for (const VmId& other : relations.prefer_affinity) {
    const std::vector<NodeId> stays = assignments.stays_on(other);
    if (!stays.empty() && std::find(stays.begin(), stays.end(), node) == stays.end()) ++broken;
  }
  return broken;
}

std::uint64_t prefer_rank(const PlacementRules& rules, const std::string& node) {
  const auto& tiers = rules.prefer.nodes;
  const auto has_node = [&](const auto& tier) { return std::ranges::count(tier, node) != 0; };
  return static_cast<std::uint64_t>(std::ranges::find_if(tiers, has_node) - tiers.begin());
}

bool avoids(const VmState& vm, NodeId node, ClusterTime now) {
  const auto until = vm.failures.avoid_until.find(node);
  return until != vm.failures.avoid_until.end() && until->second > now;
}

namespace {

// Returns whether the node may have gone off since its last report. After a clean shutdown it is
// not lost, and after a cold start its Corosync may be that of a new boot.
bool may_have_gone_off(const ClusterState& state, NodeId node) {
  return member_of(state, node) == nullptr && !state.nodes.at(node).daemon_died;
}

// Returns whether a live node reports the VM as running, and no operation is in progress.
bool is_running(const ClusterState& state, const VmState& vm) {
  if (vm.operation) return false;
  return std::any_of(vm.holders.begin(), vm.holders.end(), [&](const auto& holder) {
    return holder.second.state == DomainState::running && !is_dead(state, holder.first) &&
           !is_lost(state, holder.first) && !may_have_gone_off(state, holder.first.node);
  });
}

// A VM is up if it has answered and is healthy, or if nothing checks it. A check that has never
// passed counts only during boot_grace, or a wrong port would delay every start of the other VMs.
bool is_up(const ClusterState& state, const VmId& id, const VmState& vm, ClusterTime now) {
  if (state.feature_level >= kGuestRecoveryLevel &&
      (!missing_checks(state, vm).expected.empty() || awaits_first_reply(state, id, now))) {
    return false;
  }
  if (health_policy(state, vm) == nullptr) return true;
  return std::any_of(vm.holders.begin(), vm.holders.end(), [](const auto& holder) {
    const ObservedState& observed = holder.second;
    const bool never = observed.health == Health::none && observed.health_reason.has_value();
    return observed.health == Health::healthy || observed.health == Health::degraded || never;
  });
}

// Returns whether the VM is meant to run as soon as its recovery plan has activated its disks.
bool awaits_activation(const ClusterState& state, const VmId& id, const VmState& vm) {
  if (vm.restraints.plan != PlanGate::evicted) return false;
  if (vm.commanded.value_or(vm.declared) != DesiredState::running) return false;
  const std::string* plan = plan_of(state, id);
  return plan != nullptr && state.sites.plans.at(*plan).vms.at(id).disks == DiskRole::activating;
}

}  // namespace

std::optional<Notice> start_after_blocker(const ClusterState& state, const VmId& vm,
                                          ClusterTime since, ClusterTime now) {
  const auto known = state.vms.find(vm);
  const auto* declared_vm =
      known == state.vms.end() ? nullptr : vm_declaration(state, known->second);
  if (declared_vm == nullptr) return std::nullopt;
  const auto* first = effective_value(state.config, *declared_vm, &VmPolicy::start_after);
  const bool late = now - since >= state.config.cluster.timers.start_after_timeout;
  if (first == nullptr || late) return std::nullopt;
  for (const std::string& name : *first) {
    const auto declared = state.config.vms.find(name);
    if (declared == state.config.vms.end()) continue;
    const auto other = state.vms.find(declared->second.domain.uuid);
    if (other == state.vms.end()) continue;
    if (!should_run(other->second) && !awaits_activation(state, other->first, other->second)) {
      continue;
    }
    if (!is_running(state, other->second)) return notice::start_after_not_running(name);
    if (!is_up(state, other->first, other->second, now)) {
      return notice::start_after_not_healthy(name);
    }
    if (after_start_pending(state, other->first)) return notice::start_after_command_pending(name);
  }
  return std::nullopt;
}

}  // namespace clusterd

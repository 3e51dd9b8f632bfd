#include "clusterd/engine/vm/constraints/fitness.h"

#include <algorithm>
#include <bit>
#include <concepts>
#include <iterator>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/cpu_checks.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/constraints/node_checks.h"
#include "clusterd/engine/vm/readiness/uplinks.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {
namespace table {

// ---- When a check applies ----

// A planner examines every pair of thousands of VMs and dozens of nodes, so each row names the VMs
// and the nodes for which its check can fail at all.
struct Scope {
  bool (*vm)(const PlacementVm&) = nullptr;  // null: every VM
  bool (*node)(const NodeState&) = nullptr;  // null: every node
  bool by_rule_key = false;                  // VMs with equal RuleKey have the same result
  bool without_vm = false;                   // the check reads nothing of the VM
};

bool has_limited_storage(const PlacementVm& vm) {
  return vm.has_limited_storage();
}
bool has_unlimited_storage(const PlacementVm& vm) {
  return !vm.has_limited_storage();
}
bool has_needs(const PlacementVm& vm) {
  return vm.state().readiness.needs != Digest{};
}
bool has_findings(const PlacementVm& vm) {
  return !vm.state().readiness.unready.empty();
}
bool has_isolated_bridges(const PlacementVm& vm) {
  return has_uneven_uplinks(vm.state());
}
bool has_firmware_state(const PlacementVm& vm) {
  return !vm.state().firmware.files.empty();
}
bool has_core_flag(const PlacementVm& vm) {
  return vm.state().definition.core_flag != CoreFlag::irrelevant;
}
bool has_stale_target(const PlacementVm& vm) {
  return vm.state().stale_target.has_value();
}
bool needs_pair(const PlacementVm& vm) {
  return is_in(VmSet::fault_tolerant, vm.state());
}
bool has_heartbeats(const NodeState& node) {
  return !node.storages.empty();
}
bool has_lost_storage(const NodeState& node) {
  return std::ranges::any_of(node.storages, [](const auto& one) { return one.second.lost; });
}
bool has_stray_definitions(const NodeState& node) {
  return !node.facts.stray_definitions.empty();
}
bool has_run_failures(const NodeState& node) {
  return !node.proofs.run_failures.empty();
}
bool has_conditions(const NodeState& node) {
  return !node.conditions.empty();
}

constexpr Scope kAlways;
constexpr Scope kByRules{.by_rule_key = true};
constexpr Scope kOfNode{.by_rule_key = true, .without_vm = true};
constexpr Scope kOfHostCondition{.node = has_conditions, .without_vm = true};

// ---- The table ----

struct Row {
  // A row with fewer or more results than there are purposes does not compile.
  template <std::same_as<Fit>... Results>
    requires(sizeof...(Results) == kPurposes)
  constexpr Row(std::string_view problem, node_checks::Check* test, Scope when, Results... results)
      : text{problem, {results...}}, check(test), scope(when) {}

  FitnessRow text;
  node_checks::Check* check;
  Scope scope;
};

constexpr Fit o = Fit::fit;
constexpr Fit A = Fit::avoid;
constexpr Fit L = Fit::last_resort;
constexpr Fit X = Fit::excluded;

// The columns are in the order of NodePurpose:
//
//   start
//   |  required_migration
//   |  |  optional_migration
//   |  |  |  reserve
//   |  |  |  |  standby
//   |  |  |  |  |  restore
//   |  |  |  |  |  |  read
//   |  |  |  |  |  |  |  send
//   |  |  |  |  |  |  |  |  receive
//   |  |  |  |  |  |  |  |  |  test
//   |  |  |  |  |  |  |  |  |  |  open
//   |  |  |  |  |  |  |  |  |  |  |  secondary
//   |  |  |  |  |  |  |  |  |  |  |  |  volume
//   |  |  |  |  |  |  |  |  |  |  |  |  |  repository
// clang-format off
constexpr Row kRows[] = {
    {"The node accepts no VMs", node_checks::accepts_vms, kOfNode,
     X, X, X, X, X, X, X, o, o, X, o, X, o, X},
    {"The node is a quorum node", node_checks::has_hypervisor, kOfNode,
     X, X, X, X, X, X, X, X, X, X, X, X, X, X},
    {"The placement rules forbid the node", node_checks::declared_rules, kByRules,
     X, X, X, X, X, X, o, o, o, X, o, X, o, o},
    // Only the primary can read a mirror, whatever the rules are.
    {"The same, for a VM without mirrors", node_checks::declared_rules, {has_unlimited_storage},
     o, o, o, o, o, o, X, o, o, o, o, o, o, o},
    {"The node lacks the machine type or the CPU", node_checks::hardware, kByRules,
     X, X, X, X, X, X, o, o, o, X, o, X, o, o},
    {"The node lacks the CPU of the running guest", node_checks::running_guest_cpu, kAlways,
     o, X, X, o, o, o, o, o, o, o, o, X, o, o},
    {"The node lacks the machine type of the running guest", node_checks::running_machine, kAlways,
     o, X, X, o, o, o, o, o, o, o, o, X, o, o},
    {"Its libvirt refuses the CPU topology of the running guest", node_checks::running_topology,
     {has_core_flag},
     o, X, X, o, o, o, o, o, o, o, o, o, o, o},
    {"The node has lost a required storage", node_checks::required_storage,
     {nullptr, has_heartbeats, true},
     X, X, X, X, o, X, X, X, X, o, X, X, o, o},
    {"The node has lost the file system of a disk", node_checks::shared_file_systems,
     {has_needs, has_lost_storage},
     X, X, X, X, o, X, X, X, X, o, X, X, o, o},
    {"The node has no usable copy of a mirror", node_checks::usable_storage, {has_limited_storage},
     X, X, X, X, X, X, o, o, X, o, o, X, o, o},
    {"Its copy is not connected", node_checks::shared_storage, {has_limited_storage},
     o, X, X, o, o, o, o, o, o, o, o, o, o, o},
    {"A disk is on other storage than the VM last used", node_checks::same_storage, {has_findings},
     X, X, X, X, o, X, X, X, X, o, X, X, o, o},
    {"The use record of a disk forbids a start", node_checks::current_disks, {has_findings},
     X, X, X, X, o, L, X, X, L, o, X, X, o, o},
    {"The node is not the primary of a mirror", node_checks::open_storage, {has_limited_storage},
     o, o, o, o, o, A, X, X, o, o, X, o, o, o},
    // An outdated copy would silently replace good data in a repository or at another site.
    {"The node has not proven that it has the current disks", node_checks::proven_disks,
     {has_needs},
     o, o, o, o, o, o, X, X, o, o, o, o, o, o},
    {"The node has a persistent definition of the VM", node_checks::no_stray_definition,
     {nullptr, has_stray_definitions},
     X, X, X, X, X, X, o, o, o, o, o, X, o, o},
    {"The node cannot decrypt the firmware state", node_checks::firmware_key, {has_firmware_state},
     X, X, X, X, X, X, o, o, o, o, o, X, o, o},
    {"The check of a disk has failed", node_checks::working_disks, {has_findings},
     o, o, o, o, o, o, L, L, o, o, o, o, o, o},
    // A check may be wrong or outdated, and an attempt costs less than a VM that stays down.
    {"Any readiness check has failed", node_checks::passed_checks, {has_findings},
     L, X, X, X, o, L, o, o, o, o, o, X, o, o},
    {"The node is drained, is leaving or has a problem", node_checks::works_on_disks, kOfNode,
     o, o, o, o, o, o, o, L, L, o, o, o, L, o},
    {"A network of the VM has a condition", node_checks::working_networks,
     {nullptr, has_conditions},
     L, X, X, X, o, L, o, o, o, o, o, X, o, o},
    {"The whole node is evacuated", node_checks::not_evacuated, kOfHostCondition,
     L, X, X, X, o, L, A, A, L, A, o, X, X, A},
    {"The whole node is avoided", node_checks::not_avoided, kOfHostCondition,
     L, X, X, X, o, L, A, A, A, A, o, X, L, A},
    // Nothing that is required is forbidden, and a VM that does arrive clears the node.
    {"Starts or migrations have failed repeatedly on the node", node_checks::runs_vms,
     {nullptr, has_run_failures},
     L, A, X, X, o, A, o, o, o, A, o, A, o, o},
    // The difference may be intended, so a failover and a drain may still use the node.
    {"A bridge has an uplink only on other nodes", node_checks::connected_bridges,
     {has_isolated_bridges},
     A, A, X, X, o, A, o, o, o, o, o, A, o, o},
    {"The readiness of the node is unknown", node_checks::known_readiness, {has_needs},
     A, A, A, o, o, A, o, o, o, o, o, A, o, o},
    {"The node is quarantined, or the VM has failed there", node_checks::steady, kAlways,
     A, A, X, o, o, A, o, o, o, o, o, A, o, o},
    {"Its copy of a mirror may differ", node_checks::trusted_storage, {has_limited_storage},
     A, A, X, o, o, o, o, o, o, o, o, o, o, o},
    {"The node cannot run the pair of a fault-tolerant VM", node_checks::runs_pairs, {needs_pair},
     A, o, o, o, o, o, o, o, o, o, o, X, o, o},
    // A handover leaves the VM unprotected until it has a new secondary.
    {"The VM runs with fault tolerance", node_checks::runs_alone, {needs_pair},
     o, o, X, o, o, o, o, o, o, o, o, o, o, o},
    // This passes by itself. It is last, so that it is reported only if it is the only problem.
    {"A failed migration has left a copy on the node", node_checks::no_stale_target,
     {has_stale_target},
     X, X, X, o, o, X, o, o, o, o, o, X, o, o},
};
// clang-format on

constexpr std::size_t kRowCount = std::size(kRows);
static_assert(kRowCount <= 61, "Fitness::rank has three bits for the result and one for each row");

// Returns the rows that satisfy the predicate.
template <class Predicate>
constexpr CheckSet rows_where(Predicate is_selected) {
  CheckSet rows = 0;
  for (std::size_t row = 0; row < kRowCount; ++row) {
    if (is_selected(kRows[row])) rows |= CheckSet{1} << row;
  }
  return rows;
}

constexpr CheckSet kByRuleKey = rows_where([](const Row& row) { return row.scope.by_rule_key; });
constexpr CheckSet kWithoutVm = rows_where([](const Row& row) { return row.scope.without_vm; });

// For each purpose and tolerated result, the rows whose result is worse.
constexpr auto kWorseRows = [] {
  std::array<std::array<CheckSet, static_cast<std::size_t>(Fit::excluded) + 1>, kPurposes> all{};
  for (std::size_t purpose = 0; purpose < kPurposes; ++purpose) {
    for (std::size_t fit = 0; fit < all[purpose].size(); ++fit) {
      all[purpose][fit] = rows_where(
          [&](const Row& row) { return row.text.results[purpose] > static_cast<Fit>(fit); });
    }
  }
  return all;
}();

constexpr CheckSet rows_worse_than(Fit tolerated, NodePurpose purpose) {
  return kWorseRows[static_cast<std::size_t>(purpose)][static_cast<std::size_t>(tolerated)];
}
static_assert(((rows_worse_than(o, NodePurpose::volume) |
                rows_worse_than(o, NodePurpose::repository)) &
               ~kWithoutVm) == 0,
              "a check that needs a VM cannot decide about work without one");

Fitness evaluate(CheckSet rows, const PlacementVm& vm, const PlacementNode& node,
                 NodePurpose purpose, Detail detail) {
  Fitness worst;
  for (; rows != 0 && worst.fit != Fit::excluded; rows &= rows - 1) {
    const auto index = static_cast<std::size_t>(std::countr_zero(rows));
    auto problem = kRows[index].check(vm, node, detail);
    if (!problem) continue;
    worst.rank |= CheckSet{1} << (kRowCount - 1 - index);
    const Fit result = kRows[index].text.results[static_cast<std::size_t>(purpose)];
    if (result <= worst.fit) continue;
    worst.fit = result;
    worst.reason = std::move(problem);
  }
  // Each worse result sets one more bit, so that the union of two ranks has the worse result.
  worst.rank |= ((CheckSet{1} << static_cast<unsigned>(worst.fit)) - 1) << kRowCount;
  return worst;
}

}  // namespace table

// No other node may have the overlays of an interrupted instant restore, and their merge starts no
// guest.
bool may_merge_drained(const ClusterState& state, const VmState& vm, NodeId node) {
  constexpr std::uint32_t kDrainedMergeLevel = 4;
  const NodeState& record = state.nodes.at(node);
  return state.feature_level >= kDrainedMergeLevel && vm.disks.restore &&
         vm.disks.restore->overlay_node == node && !is_shutting_down(record) && !record.power &&
         !node_problem(state, node);
}

}  // namespace

NodePurpose purpose_of_move(Cause cause, bool live) {
  if (!live) return NodePurpose::start;
  switch (cause) {
    case Cause::failback:
    case Cause::balance:
    case Cause::make_room:
      return NodePurpose::optional_migration;
    case Cause::desired:
    case Cause::restart_in_place:
    case Cause::relocation:
    case Cause::node_lost:
    case Cause::restart_command:
    case Cause::preempted:
    case Cause::unhealthy:
    case Cause::maintenance:
    case Cause::migrate_command:
    case Cause::io_error:
    case Cause::node_rebooted:
    case Cause::placement_rule:
    case Cause::evacuation:
      break;
  }
  return NodePurpose::required_migration;
}

PlacementNode::PlacementNode(const ClusterState& cluster, NodeId node, ClusterTime time)
    : id(node),
      now(time),
      state(&cluster.nodes.at(node)),
      declaration(node_declaration(cluster, node)),
      excluded(node_exclusion(cluster, node, time)),
      checks(table::rows_where([this](const table::Row& row) {
        return row.scope.node == nullptr || row.scope.node(*state);
      })) {}

std::vector<PlacementNode> placement_nodes(const ClusterState& state, ClusterTime now) {
  std::vector<PlacementNode> nodes;
  nodes.reserve(state.nodes.size());
  for (const auto& [id, node] : state.nodes) nodes.emplace_back(state, id, now);
  return nodes;
}

PlacementVm::PlacementVm(const ClusterState& cluster, const VmState& vm, const ResolvedVm* settings,
                         std::optional<NodeId> from)
    : cluster_(&cluster),
      state_(&vm),
      rules_(settings),
      source_(from),
      has_limited_storage_(vm_storage().limits_nodes(cluster, vm)) {
  checks_ = table::rows_where(
      [this](const table::Row& row) { return row.scope.vm == nullptr || row.scope.vm(*this); });
}

PlacementVm::PlacementVm(const ClusterState& cluster, const ResolvedVm& settings)
    : cluster_(&cluster), rules_(&settings), checks_(table::kByRuleKey) {}

PlacementVm::PlacementVm(const ClusterState& cluster)
    : cluster_(&cluster), checks_(table::kWithoutVm) {}

const ResolvedVm& PlacementVm::rules() const {
  if (rules_ != nullptr) return *rules_;
  if (!resolved_) resolved_ = resolved(*cluster_, *state_);
  return resolved_.value();
}

std::optional<NodeId> PlacementVm::source() const {
  if (source_) return source_;
  const auto host = active_on(*state_);
  return host ? std::optional(host->node) : std::nullopt;
}

Fitness fitness(const PlacementVm& vm, const PlacementNode& node, NodePurpose purpose,
                Detail detail, Fit tolerated) {
  const CheckSet rows = table::rows_worse_than(tolerated, purpose) & vm.checks() & node.checks;
  return table::evaluate(rows, vm, node, purpose, detail);
}

Fitness fitness_without_vm(const ClusterState& state, NodeId node, ClusterTime now,
                           NodePurpose purpose, Detail detail) {
  return fitness(PlacementVm(state), {state, node, now}, purpose, detail);
}

std::optional<Exclusion> hard_exclusion(const ClusterState& state, const VmState& vm, NodeId node,
                                        NodePurpose purpose) {
  return fitness({state, vm}, {state, node, state.time}, purpose, Detail::full, Fit::last_resort)
      .reason;
}

CheckSet checks_of_any(std::span<const PlacementNode> nodes) {
  CheckSet checks = 0;
  for (const PlacementNode& node : nodes) checks |= node.checks;
  return checks;
}

FlatSet<NodeId> unfit_nodes(const PlacementVm& vm, std::span<const PlacementNode> nodes,
                            CheckSet possible, NodePurpose purpose, Fit tolerated) {
  const CheckSet own =
      table::rows_worse_than(tolerated, purpose) & vm.checks() & possible & ~table::kByRuleKey;
  FlatSet<NodeId> unfit;
  if (own == 0) return unfit;
  for (const PlacementNode& node : nodes) {
    const CheckSet rows = own & node.checks;
    if (rows == 0 || !table::evaluate(rows, vm, node, purpose, Detail::omit).reason) continue;
    unfit.insert(node.id);
  }
  return unfit;
}

std::optional<Exclusion> check_constraints(const ClusterState& state, const VmId& vm, NodeId node,
                                           ClusterTime now, NodePurpose purpose, Fit tolerated) {
  const auto known = state.vms.find(vm);
  if (auto no = node_exclusion(state, node, now)) {
    const bool joins = no->kind == ExclusionKind::maintenance && purpose == NodePurpose::start &&
                       known != state.vms.end() &&
                       may_join_drained_group(state, Relations(state.config).of(vm), vm, node, now);
    const bool merges = no->kind == ExclusionKind::maintenance && purpose == NodePurpose::restore &&
                        known != state.vms.end() && may_merge_drained(state, known->second, node);
    if (!joins && !merges) return no;
  }
  const auto rules = known == state.vms.end() ? std::nullopt : resolved(state, known->second);
  if (!rules) return Exclusion{node, ExclusionKind::undeclared, notice::placement_vm_undeclared()};
  PlacementNode target(state, node, now);
  target.excluded.reset();
  Fitness own = fitness({state, known->second, &*rules}, target, purpose, Detail::full, tolerated);
  if (own.reason) return std::move(own.reason);
  const Relations relations = relations_on(state, vm, node);
  const Assignments assignments(state);
  if (auto no = relation_exclusion(state, relations.of(vm), assignments, vm, node, Detail::full)) {
    return no;
  }
  NodeCapacity capacity = capacity_of(state, node);
  if (may_be_active_on(state, known->second, node)) capacity.give_back(known->second.size);
  Demand need;
  need.add(rules->size);
  return room_exclusion(node, capacity, need, Detail::full, mode_of(state, relations, vm));
}

std::optional<Notice> disk_copy_blocker(const ClusterState& state, const VmState& vm) {
  std::vector<Notice> reasons;
  for (const auto& [node, member] : state.view.members()) {
    if (member.phase != MemberPhase::synced) continue;
    const auto excluded = hard_exclusion(state, vm, node, NodePurpose::send);
    if (!excluded) return std::nullopt;
    reasons.push_back(notice::node_not_ready(node_name(state, node), describe(*excluded)));
  }
  return notice::disks_out_of_reach(vm.name, reasons);
}

bool is_fit_for_disk_work(const ClusterState& state, NodeId node) {
  if (synced_member(state, node) == nullptr) return false;
  const NodeState& record = state.nodes.at(node);
  return !record.maintenance && !record.clean_shutdown && !record.facts.no_quorum &&
         record.facts.problem.empty();
}

std::vector<FitnessRow> fitness_table() {
  std::vector<FitnessRow> rows;
  for (const table::Row& row : table::kRows) rows.push_back(row.text);
  return rows;
}

}  // namespace clusterd

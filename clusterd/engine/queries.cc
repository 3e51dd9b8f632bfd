#include "clusterd/engine/queries.h"

#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/engine/health.h"

namespace clusterd {

const Member* member_of(const ClusterState& state, NodeId node) {
  const auto found = state.view.members.find(node);
  return found == state.view.members.end() ? nullptr : &found->second;
}

const Member* synced_member(const ClusterState& state, NodeId node) {
  const Member* member = member_of(state, node);
  return member != nullptr && member->phase == MemberPhase::synced ? member : nullptr;
}

bool is_dead(const ClusterState& state, const Host& host) {
  const auto node = state.nodes.find(host.node);
  return node != state.nodes.end() && node->second.dead.contains(host.boot);
}

bool counts_as_dead(const ClusterState& state, const NodeState& node) {
  const auto death = node.dead.find(node.boot);
  return death != node.dead.end() && (state.accepted || death->second.at >= state.doubted_since);
}

bool is_calibrated(const NodeState& node, const std::string& device, BootId boot) {
  const auto found = node.calibration.find(device);
  return found != node.calibration.end() && found->second.boot == boot &&
         found->second.reading == Power::on;
}

bool off_counts(const NodeState& node, const std::string& device, BootId boot) {
  const auto found = node.calibration.find(device);
  return found != node.calibration.end() && found->second.boot == boot &&
         (found->second.reading == Power::on || found->second.past == DevicePast::was_on);
}

bool is_refuted(const NodeState& node, const std::string& device, BootId boot) {
  const auto found = node.calibration.find(device);
  return found != node.calibration.end() && found->second.boot == boot &&
         found->second.past == DevicePast::refuted;
}

bool is_replaced(const ClusterState& state, NodeId node) {
  const NodeState& known = state.nodes.at(node);
  return known.replaced && !known.dead.contains(known.boot);
}

bool in_view(const ClusterState& state, const Host& host) {
  const Member* member = member_of(state, host.node);
  return member != nullptr && member->boot == host.boot;
}

std::optional<NodeId> node_by_name(const ClusterState& state, const std::string& name) {
  for (const auto& [id, node] : state.nodes) {
    if (node.name == name) return id;
  }
  return std::nullopt;
}

std::string no_such_node(const ClusterState& state, const std::string& names) {
  std::string known;
  for (const auto& [id, node] : state.nodes) add_to_list(known, node_name(state, id));
  return "there is no node " + names + "; known are " + (known.empty() ? "none" : known);
}

std::optional<VmId> vm_by_name(const ClusterState& state, const std::string& name) {
  const auto declared = state.config.vms.find(name);
  if (declared != state.config.vms.end()) return declared->second.domain.uuid;
  const auto found = std::find_if(state.vms.begin(), state.vms.end(),
                                  [&](const auto& vm) { return vm.second.name == name; });
  return found == state.vms.end() ? std::nullopt : std::optional(found->first);
}

std::vector<VmId> vms_of_group(const ClusterState& state, const std::string& group) {
  std::vector<VmId> members;
  for (const auto& [name, vm] : state.config.vms) {
    const std::string* of = said(state.config, vm, &VmPolicy::group);
    if (of != nullptr && *of == group) members.push_back(vm.domain.uuid);
  }
  return members;
}

const NodeDeclaration* node_declaration(const ClusterState& state, NodeId node) {
  const auto known = state.nodes.find(node);
  if (known == state.nodes.end()) return nullptr;
  const auto found = state.config.nodes.find(known->second.name);
  return found == state.config.nodes.end() ? nullptr : &found->second;
}

const VmDeclaration* vm_declaration(const ClusterState& state, const VmState& vm) {
  if (vm.tombstone) return nullptr;
  const auto found = state.config.vms.find(vm.name);
  return found == state.config.vms.end() ? nullptr : &found->second;
}

std::optional<ResolvedVm> resolved(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return std::nullopt;
  return resolve(state.config, *declaration);
}

const HealthPolicy* health_policy(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return nullptr;
  const HealthPolicy* policy = said(state.config, *declaration, &VmPolicy::health);
  return policy != nullptr && has_checks(*policy) ? policy : nullptr;
}

DesiredState desired(const VmState& vm) {
  if (vm.tombstone) return DesiredState::ignored;
  const DesiredState wanted = vm.ordered.value_or(vm.declared);
  return vm.parked && wanted == DesiredState::running ? DesiredState::stopped : wanted;
}

bool should_run(const VmState& vm) {
  return desired(vm) == DesiredState::running && !vm.guest_off && !vm.hold;
}

bool ran_before(const VmState& vm) {
  return vm.last_host.has_value() && vm.next_cause != Cause::desired;
}

Duration shutdown_patience(const ClusterState& state, const VmState& vm, Cause cause) {
  const Duration patience = resolved(state, vm).value().shutdown_timeout;
  const Timers& timers = state.config.cluster.timers;
  if (cause == Cause::preempted) return std::min(patience, timers.preempt_timeout);
  if (cause == Cause::unhealthy) return std::min(patience, timers.unhealthy_timeout);
  if (cause == Cause::io_error) return Duration(0);
  return patience;
}

bool is_active(DomainState state) {
  switch (state) {
    case DomainState::absent:
    case DomainState::paused_incoming:
    case DomainState::unknown:
      return false;
    case DomainState::running:
    case DomainState::paused:
    case DomainState::paused_io_error:
    case DomainState::shutting_down:
    case DomainState::crashed:
      return true;
  }
  return false;
}

std::string pause_reason(DomainState state) {
  switch (state) {
    case DomainState::paused:
      return "somebody paused it";
    case DomainState::paused_io_error:
      return "an I/O error of its disk paused it";
    case DomainState::crashed:
      return "its guest has panicked, or hung until its watchdog fired";
    case DomainState::absent:
    case DomainState::paused_incoming:
    case DomainState::running:
    case DomainState::shutting_down:
    case DomainState::unknown:
      return {};
  }
  return {};
}

std::optional<Host> active_on(const VmState& vm) {
  for (const auto& [host, sighting] : vm.holders) {
    if (is_active(sighting.state)) return host;
  }
  return std::nullopt;
}

std::optional<NodeId> coordinator(const ClusterState& state) {
  std::optional<NodeId> first;
  for (const auto& [id, member] : state.view.members) {
    if (member.phase != MemberPhase::synced) continue;
    if (!state.nodes.at(id).facts.no_quorum) return id;
    if (!first) first = id;
  }
  return first;
}

std::string host_problem(const ClusterState& state, NodeId id) {
  const HostFacts& facts = state.nodes.at(id).facts;
  const auto acts = facts.no_quorum ? coordinator(state) : std::nullopt;
  if (!acts || state.nodes.at(*acts).facts.no_quorum) return facts.problem;
  return "it has no quorum and the others have: see whether it reaches the arbiter "
         "(`corosync-qdevice-tool -s`); if it does, it waits for all hosts: `corosync-cmapctl -s "
         "quorum.cancel_wait_for_all u8 1` there";
}

bool may_start(const ClusterState& state) { return start_brake(state).empty(); }

std::string disarm_text(const ClusterState& state) {
  if (state.armed) return {};
  const std::string& reason = state.disarm.reason;
  return "the cluster is disarmed" + (reason.empty() ? "" : " (" + reason + ")") +
         ": `clusterctl arm` ends it";
}

std::string shutdown_text(const ClusterState& state) {
  if (!state.shut_down) return {};
  return "the cluster is shut down: `clusterctl cluster start` starts its VMs again";
}

std::string drain_brake(const ClusterState& state, const FlatSet<NodeId>& nodes) {
  std::uint64_t all = state.view.device_votes;
  std::uint64_t left = state.view.device_votes;
  std::string names;
  bool more = false;  // than are drained already
  for (const auto& [id, node] : state.nodes) {
    const bool drained = node.maintenance || nodes.contains(id);
    more = more || (drained && !node.maintenance);
    if (drained) add_to_list(names, node_name(state, id), " and ");
    const auto votes = state.view.votes.find(id);
    if (votes == state.view.votes.end()) continue;
    all += votes->second;
    if (!drained && member_of(state, id) != nullptr) left += votes->second;
  }
  const bool two_nodes = state.view.votes.size() == 2 && state.view.wait_for_all;
  if (!more || left * 2 > all || (two_nodes && left * 2 == all)) return {};
  return "with " + names +
         " switched off there would be no quorum, and nothing would be recovered: `clusterctl "
         "node resume` one of them first, or repeat with --force if they are never off together";
}

std::string start_brake(const ClusterState& state) {
  const std::string brake = view_brake(state);
  return brake.empty() ? disarm_text(state) : brake;
}

namespace {

// Nodes without a synced daemon, by name.
std::set<std::string> missing_daemons(const ClusterState& state) {
  std::set<std::string> names;
  for (const auto& [name, node] : state.config.nodes) names.insert(name);
  for (const auto& [id, votes] : state.view.votes) names.insert(node_name(state, id));
  for (const auto& [id, member] : state.view.members) {
    if (member.phase == MemberPhase::synced) names.erase(node_name(state, id));
  }
  return names;
}

}  // namespace

std::string view_brake(const ClusterState& state) {
  if (!state.accepted) {
    return "this state came back without a majority of intact copies: bring back every host that "
           "you can, then `clusterctl recover --accept-state NODE` starts the VMs";
  }
  switch (state.view.authority) {
    case Authority::restricted:
      return "too few clusterd daemons take part; missing: " + joined(missing_daemons(state)) +
             ". Start them; if a host is off: `clusterctl node confirm-dead NODE`";
    case Authority::entitled:
      return "not every synced member has written this view down yet";
    case Authority::established:
      break;
  }
  return {};
}

namespace {

// Synced nodes, without this one, and all nodes.
std::pair<std::size_t, std::size_t> count_synced(const ClusterState& state,
                                                 std::optional<NodeId> without) {
  std::size_t synced = 0;
  for (const auto& [id, votes] : state.view.votes) {
    if (id != without && synced_member(state, id) != nullptr) ++synced;
  }
  return {synced, std::max(state.view.votes.size(), state.config.nodes.size())};
}

}  // namespace

bool synced_half(const ClusterState& state, std::optional<NodeId> without) {
  const auto [synced, all] = count_synced(state, without);
  return synced * 2 >= all;
}

bool synced_most(const ClusterState& state) {
  const auto [synced, all] = count_synced(state, std::nullopt);
  return synced * 2 > all;
}

bool synced_majority(const ClusterState& state, std::optional<NodeId> without) {
  std::uint64_t all = state.view.device_votes;
  std::uint64_t ours = state.view.device_votes;
  for (const auto& [id, votes] : state.view.votes) {
    all += votes;
    if (id != without && synced_member(state, id) != nullptr) ours += votes;
  }
  return ours * 2 > all && synced_half(state, without);
}

std::string too_many_fences(const ClusterState& state, ClusterTime now) {
  static constexpr Duration kHour{3600000};
  const auto& most = state.config.cluster.fences_per_hour;
  if (!most) return {};
  std::uint32_t fences = 0;
  for (const auto& [id, node] : state.nodes) {
    if (node.power && node.power->kind == PowerOpKind::fence) ++fences;
    for (const auto& [boot, death] : node.dead) {
      if (death.cause == DeathCause::fenced && now - death.at < kHour) ++fences;
    }
  }
  if (fences < *most) return {};
  return "fencing.per_hour: " + std::to_string(fences) +
         " hosts were fenced within the last hour, and no more than " + std::to_string(*most) +
         " may be (override: `clusterctl node fence`)";
}

namespace {

// The priorities of the VMs that this node may run, added up.
std::uint64_t weight_of(const ClusterState& state, NodeId node) {
  std::uint64_t weight = 0;
  for (const auto& [id, vm] : state.vms) {
    const bool here = std::any_of(vm.holders.begin(), vm.holders.end(),
                                  [&](const auto& holder) { return holder.first.node == node; });
    const auto rules = here ? resolved(state, vm) : std::nullopt;
    if (rules) weight += rules->priority;
  }
  return weight;
}

}  // namespace

Duration fence_delay(const ClusterState& state, NodeId target) {
  const bool arbitrated = state.view.device_votes > 0;
  if (state.view.votes.size() != 2 || state.view.members.size() != 1 || arbitrated) {
    return Duration(0);
  }
  const NodeId self = state.view.members.begin()->first;
  const std::uint64_t ours = weight_of(state, self);
  const std::uint64_t theirs = weight_of(state, target);
  const bool better = ours != theirs ? ours > theirs : self < target;
  if (better) return Duration(0);
  // Each may know of the other's VMs what is a moment old, and both wait: then the lower one goes.
  const Duration delay = state.config.cluster.priority_delay;
  return self < target ? delay : delay + delay / 2;
}

std::string fence_brake(const ClusterState& state, ClusterTime now) {
  static constexpr Duration kWindow{600000};  // lost and unproven within 10 minutes
  std::uint64_t configured = state.view.votes.size();
  std::uint64_t lost = 0;
  for (const auto& [id, node] : state.nodes) {
    if (!state.view.votes.contains(id)) continue;
    if (node.loss && !node.loss->cold_start && now - node.loss->since <= kWindow) ++lost;
    // A host already proven dead leaves the denominator: sequential losses are no storm.
    if (!node.loss && member_of(state, id) == nullptr && node.dead.contains(node.boot)) {
      --configured;
    }
  }
  if (std::string no = too_many_fences(state, now); !no.empty()) return no;
  const std::uint64_t healthy = configured - std::min(lost, configured);
  if (healthy * 100 >= configured * state.config.cluster.min_healthy_percent) return {};
  return "min_healthy: only " + std::to_string(healthy) + " of " + std::to_string(configured) +
         " hosts are healthy, " + std::to_string(state.config.cluster.min_healthy_percent) +
         "% are demanded before anything is fenced (override: `clusterctl node fence`)";
}

std::optional<ClusterTime> quarantined_until(const NodeState& node, ClusterTime now) {
  const auto& exits = node.unclean_exits;
  if (exits.size() < kUncleanExits) return std::nullopt;
  // Over when the oldest of the last three is too old to count.
  const ClusterTime until = exits[exits.size() - kUncleanExits] + kUncleanWindow;
  return until > now ? std::optional(until) : std::nullopt;
}

bool had_undeclared(const NodeState& node, const VmId& vm) {
  const auto& told = node.facts.undeclared;
  return told.contains(vm) || told.size() >= kUndeclaredLimit;
}

bool may_run_unasked(const ClusterState& state, NodeId id) {
  if (member_of(state, id) != nullptr || state.view.ring_only.contains(id)) return true;
  const auto found = state.nodes.find(id);
  if (found == state.nodes.end()) return false;
  const NodeState& node = found->second;
  const bool over = node.boot == BootId{} || node.dead.contains(node.boot);
  return !over && !node.departure && !(node.loss && node.loss->said_goodbye);
}

namespace {

// It was asked whether a new VM runs there, and cannot run it: no answer is needed.
bool runs_nothing(const ClusterState& state, NodeId id, const VmId& vm) {
  if (member_of(state, id) != nullptr || state.view.ring_only.contains(id)) return false;
  const auto node = state.nodes.find(id);
  if (node == state.nodes.end() || node->second.boot == BootId{}) return true;
  return node->second.dead.contains(node->second.boot) && !had_undeclared(node->second, vm);
}

}  // namespace

std::string unreported(const ClusterState& state, const VmId& vm_id, const VmState& vm) {
  const auto text = [&](NodeId id) {
    const Member* member = member_of(state, id);
    const bool off = member == nullptr && !state.view.ring_only.contains(id);
    if (off && is_dead(state, {id, state.nodes.at(id).boot})) {
      return node_name(state, id) + " ran it before it was declared and may start it when it boots";
    }
    const bool too_old = member != nullptr && member->boot != BootId{} &&
                         member->feature_level < state.feature_level;
    return node_name(state, id) + (too_old ? " cannot say whether it runs it (too old a clusterd)"
                                           : " has not yet said whether it runs it");
  };
  for (const auto& [host, sighting] : vm.holders) {
    const Member* member = member_of(state, host.node);
    const bool silent = member != nullptr && member->boot == host.boot && !member->inventory_done;
    if (silent) return text(host.node);
  }
  for (const NodeId id : vm.awaiting) {
    if (runs_nothing(state, id, vm_id)) continue;
    return text(id) + (member_of(state, id) != nullptr ? "" : ", and its daemon is away") +
           ": if it stays silent look there, then `clusterctl vm start " + vm.name + " --not-on " +
           node_name(state, id) + "`";
  }
  return {};
}

bool holds_vms(const ClusterState& state, const Host& host) {
  return std::any_of(state.vms.begin(), state.vms.end(),
                     [&](const auto& vm) { return vm.second.holders.contains(host); });
}

bool may_be_off_instead(const ClusterState& state, NodeId id, const Loss& other) {
  const auto& loss = state.nodes.at(id).loss;
  const auto fell = other.fell_meanwhile.find(id);
  return loss && fell != other.fell_meanwhile.end() && fell->second == loss->at;
}

bool is_at_rest(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  return node.maintenance && !holds_vms(state, {id, node.boot});
}

bool is_move(VmOpKind kind) {
  return kind == VmOpKind::migrate || kind == VmOpKind::take_over || kind == VmOpKind::discard;
}

bool takes_part(const VmOperation& operation, const Host& host) {
  return operation.executor == host || operation.target == host;
}

}  // namespace clusterd

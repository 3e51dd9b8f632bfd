#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/model/config/standby_policy.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/satellites.h"

#include <algorithm>

namespace clusterd {

bool is_suspect(const ClusterState& state, NodeId node) {
  const auto found = state.satellites.nodes.find(node);
  return found != state.satellites.nodes.end() && found->second.suspect;
}

std::size_t declared_voters(const ClusterState& state) {
  std::size_t voters = state.config.nodes.size();
  for (const auto& [id, satellite] : state.satellites.nodes) {
    if (node_declaration(state, id) != nullptr) --voters;
  }
  for (const NodeId removed : state.satellites.removed) {
    if (node_declaration(state, removed) != nullptr) --voters;
  }
  return voters;
}

std::size_t voter_count(const ClusterState& state) {
  return std::max(state.view.votes.size(), declared_voters(state));
}

bool has_voter_without_daemon(const ClusterState& state) {
  return std::ranges::any_of(state.view.daemon_down,
                             [&](NodeId id) { return !is_satellite(state, id); });
}

const Member* member_of(const ClusterState& state, NodeId node) {
  return state.view.find(node);
}

const Member* synced_voter(const ClusterState& state, NodeId node) {
  return state.view.voters.contains(node) ? synced_member(state, node) : nullptr;
}

const Member* synced_member(const ClusterState& state, NodeId node) {
  const Member* member = member_of(state, node);
  return member != nullptr && member->phase == MemberPhase::synced ? member : nullptr;
}

bool is_dead(const ClusterState& state, const NodeBoot& host) {
  const auto node = state.nodes.find(host.node);
  return node != state.nodes.end() && node->second.dead.contains(host.boot);
}

bool counts_as_dead(const ClusterState& state, const NodeState& node) {
  const auto death = node.dead.find(node.boot);
  return death != node.dead.end() &&
         (state.is_accepted() || death->second.at >= state.untrusted_since);
}

bool is_device_verified(const NodeState& node, const std::string& device, BootId boot) {
  const auto found = node.device_status.find(device);
  return found != node.device_status.end() && found->second.boot == boot &&
         found->second.power == Power::on && !is_misdirected(found->second.identity);
}

bool is_off_trusted(const NodeState& node, const std::string& device, BootId boot) {
  const auto found = node.device_status.find(device);
  return found != node.device_status.end() && found->second.boot == boot &&
         !is_misdirected(found->second.identity) &&
         (found->second.power == Power::on || found->second.history == DeviceHistory::was_on);
}

bool is_device_untrusted(const NodeState& node, const std::string& device, BootId boot) {
  const auto found = node.device_status.find(device);
  return found != node.device_status.end() && found->second.boot == boot &&
         found->second.history == DeviceHistory::untrusted;
}

bool is_replaced(const ClusterState& state, NodeId node) {
  const NodeState& known = state.nodes.at(node);
  return known.replaced && !known.dead.contains(known.boot);
}

bool in_view(const ClusterState& state, const NodeBoot& host) {
  const Member* member = member_of(state, host.node);
  return member != nullptr && member->boot == host.boot;
}

std::optional<NodeId> node_by_name(const ClusterState& state, const std::string& name) {
  for (const auto& [id, node] : state.nodes) {
    if (node.name == name) return id;
  }
  return std::nullopt;
}

Notice unknown_node_notice(const ClusterState& state, const std::string& name) {
  std::vector<std::string> known;
  for (const auto& [id, node] : state.nodes) known.push_back(node_name(state, id));
  return notice::unknown_node(name, known);
}

std::optional<VmId> vm_by_name(const ClusterState& state, const std::string& name) {
  const auto declared = state.config.vms.find(name);
  if (declared != state.config.vms.end()) return declared->second.domain.uuid;
  const auto found = std::find_if(state.vms.begin(), state.vms.end(),
                                  [&](const auto& vm) { return vm.second.name == name; });
  return found == state.vms.end() ? std::nullopt : std::optional(found->first);
}

std::string vm_name(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  return vm == state.vms.end() ? id.str() : vm->second.name;
}

std::vector<VmId> vms_of_group(const ClusterState& state, const std::string& group) {
  std::vector<VmId> own;
  std::vector<VmId> received;
  for (const auto& [name, vm] : state.config.vms) {
    const std::string* of = effective_value(state.config, vm, &VmPolicy::group);
    if (of == nullptr || *of != group) continue;
    (received_plan_of(state.config, name) != nullptr ? received : own).push_back(vm.domain.uuid);
  }
  // Another site must not add its VMs to a group of this one.
  return own.empty() ? received : own;
}

const NodeDeclaration* node_declaration(const ClusterState& state, NodeId node) {
  const auto known = state.nodes.find(node);
  if (known == state.nodes.end()) return nullptr;
  const auto found = state.config.nodes.find(known->second.name);
  return found == state.config.nodes.end() ? nullptr : &found->second;
}

std::string migration_address(const ClusterState& state, NodeId node) {
  const NodeDeclaration* declaration = node_declaration(state, node);
  const bool has_address = declaration != nullptr && !declaration->address.empty();
  return has_address ? declaration->address : node_name(state, node);
}

bool is_quorum_node(const ClusterState& state, NodeId node) {
  const NodeDeclaration* declaration = node_declaration(state, node);
  return declaration != nullptr && declaration->role == NodeRole::quorum;
}

bool cannot_run_vms(const ClusterState& state, NodeId node) {
  if (!is_quorum_node(state, node)) return false;
  const HostFacts& facts = state.nodes.at(node).facts;
  return facts.no_hypervisor && facts.problem.empty();
}

const VmDeclaration* vm_declaration(const ClusterState& state, const VmState& vm) {
  if (vm.tombstone) return nullptr;
  const auto found = state.config.vms.find(vm.name);
  return found == state.config.vms.end() ? nullptr : &found->second;
}

std::optional<ResolvedVm> resolved(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return std::nullopt;
  ResolvedVm rules = resolve(state.config, *declaration);
  rules.size = size_of(state.config, *declaration, effective_domain(vm, *declaration).size);
  // The guest may still use an exclusive resource that its declaration no longer lists, and
  // a <transient/> disk may have been attached to it.
  const auto& changed = vm.definition.effective;
  if (rules.migration == MigrationPolicy::live &&
      (has_exclusive(state.config, vm.definition.resources) ||
       (changed && has_transient_disk(changed->devices)))) {
    rules.migration = MigrationPolicy::restart;
  }
  return rules;
}

Duration start_timeout(const ClusterState& state, const VmState& vm) {
  const auto rules = resolved(state, vm);
  return rules && rules->start_timeout ? *rules->start_timeout
                                       : state.config.cluster.timers.start_timeout;
}

Duration migration_timeout(const ClusterState& state, const VmState& vm) {
  const auto rules = resolved(state, vm);
  return rules && rules->migration_timeout ? *rules->migration_timeout
                                           : state.config.cluster.migration.timeout;
}

Duration migration_period(const ClusterState& state, const VmState& vm) {
  const Duration timeout = migration_timeout(state, vm);
  return timeout == Duration(0) ? kMigrationPeriod : timeout;
}

bool has_checks(const HealthPolicy& policy) {
  return policy.guest_agent.has_value() || !policy.probes.empty();
}

const HealthPolicy& health_settings(const ClusterState& state, const VmState& vm) {
  static const HealthPolicy kDefaults;
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return kDefaults;
  const HealthPolicy* declared = effective_value(state.config, *declaration, &VmPolicy::health);
  return declared != nullptr ? *declared : kDefaults;
}

const HealthPolicy* health_policy(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return nullptr;
  const HealthPolicy* policy = effective_value(state.config, *declaration, &VmPolicy::health);
  return policy != nullptr && has_checks(*policy) ? policy : nullptr;
}

bool ran_before(const VmState& vm) {
  return vm.last_host.has_value() && vm.next_cause != Cause::desired;
}

Duration effective_shutdown_timeout(const ClusterState& state, const VmState& vm, Cause cause) {
  const Duration declared = resolved(state, vm).value().shutdown_timeout;
  const Timers& timers = state.config.cluster.timers;
  if (cause == Cause::preempted) return std::min(declared, timers.preempt_timeout);
  if (cause == Cause::unhealthy) return std::min(declared, timers.unhealthy_timeout);
  if (cause == Cause::io_error || vm.restraints.plan == PlanGate::evicted) return Duration(0);
  return declared;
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

std::optional<Notice> pause_reason(const VmState& vm, DomainState state) {
  switch (state) {
    case DomainState::paused:
      return is_replicable(vm) ? notice::paused_for_checkpoint() : notice::paused_externally();
    case DomainState::paused_io_error:
      return notice::paused_by_io_error();
    case DomainState::crashed:
      return notice::paused_by_guest_crash();
    case DomainState::absent:
    case DomainState::paused_incoming:
    case DomainState::running:
    case DomainState::shutting_down:
    case DomainState::unknown:
      break;
  }
  return std::nullopt;
}

std::optional<NodeBoot> active_on(const VmState& vm) {
  for (const auto& [host, observed] : vm.holders) {
    if (is_active(observed.state)) return host;
  }
  return std::nullopt;
}

bool is_reporting(const ClusterState& state, const NodeBoot& host) {
  const Member* member = synced_member(state, host.node);
  return member != nullptr && member->boot == host.boot && member->inventory_done;
}

std::optional<NodeId> coordinator(const ClusterState& state) {
  std::optional<NodeId> first;
  for (const auto& [id, member] : state.view.voters) {
    if (member.phase != MemberPhase::synced) continue;
    if (!state.nodes.at(id).facts.no_quorum) return id;
    if (!first) first = id;
  }
  return first;
}

std::optional<Notice> node_problem(const ClusterState& state, NodeId id) {
  const HostFacts& facts = state.nodes.at(id).facts;
  // A missing quorum is this node's problem only if the coordinator, and so another member, has it.
  const auto planner = facts.no_quorum ? coordinator(state) : std::nullopt;
  if (planner && !state.nodes.at(*planner).facts.no_quorum) return notice::node_lacks_quorum();
  if (!facts.problem.empty()) return notice::external_message(facts.problem);
  if (facts.no_hypervisor && !is_quorum_node(state, id)) return notice::node_lacks_hypervisor();
  return std::nullopt;
}

bool may_start(const ClusterState& state) {
  return !start_blocker(state);
}

std::optional<Notice> disarm_notice(const ClusterState& state) {
  if (!state.disarm) return std::nullopt;
  return notice::cluster_disarmed(state.disarm->reason);
}

std::optional<Notice> shutdown_notice(const ClusterState& state) {
  if (!state.shut_down) return std::nullopt;
  return notice::cluster_shut_down();
}

namespace {

// Returns whether Corosync would have quorum with only these nodes.
bool has_quorum(const ClusterState& state, const FlatSet<NodeId>& nodes) {
  std::uint64_t all = state.view.device_votes;
  std::uint64_t left = state.view.device_votes;
  for (const auto& [id, votes] : state.view.votes) {
    all += votes;
    if (nodes.contains(id)) left += votes;
  }
  const bool two_nodes = state.view.votes.size() == 2 && state.view.wait_for_all;
  return left * 2 > all || (two_nodes && left * 2 == all);
}

}  // namespace

std::optional<Notice> drain_blocker(const ClusterState& state, const FlatSet<NodeId>& nodes) {
  FlatSet<NodeId> remaining;
  std::vector<std::string> names;
  bool drains_more = false;
  for (const auto& [id, node] : state.nodes) {
    if (node.maintenance || nodes.contains(id)) {
      drains_more = drains_more || !node.maintenance;
      names.push_back(node_name(state, id));
    } else if (member_of(state, id) != nullptr) {
      remaining.insert(id);
    }
  }
  if (!drains_more || has_quorum(state, remaining)) return std::nullopt;
  return notice::drain_would_lose_quorum(names);
}

bool is_cluster_powering_off(const ClusterState& state) {
  FlatSet<NodeId> remaining;
  bool any_stops = false;
  for (const auto& [id, node] : state.nodes) {
    // A node whose daemon is restarting keeps its vote.
    if (member_of(state, id) == nullptr && !state.view.daemon_down.contains(id)) continue;
    any_stops = any_stops || is_shutting_down(node);
    if (!is_shutting_down(node)) remaining.insert(id);
  }
  return any_stops && !has_quorum(state, remaining);
}

std::optional<Notice> shutdown_drain_blocker(const ClusterState& state, NodeId node) {
  if (!is_shutting_down(state.nodes.at(node))) return std::nullopt;
  if (!state.config.cluster.drain_on_shutdown) return notice::shutdown_drain_disabled();
  if (is_cluster_powering_off(state)) return notice::shutdown_loses_quorum();
  // A pending view is committed within moments.
  return state.view.authority == Authority::pending ? disarm_notice(state) : start_blocker(state);
}

std::optional<Notice> start_blocker(const ClusterState& state) {
  if (auto blocker = view_blocker(state)) return blocker;
  return disarm_notice(state);
}

namespace {

// Returns the names of the voters that have no synced daemon.
std::set<std::string> missing_daemons(const ClusterState& state) {
  std::set<std::string> names;
  for (const auto& [name, node] : state.config.nodes) names.insert(name);
  for (const auto& [id, satellite] : state.satellites.nodes) names.erase(node_name(state, id));
  for (const NodeId id : state.satellites.removed) names.erase(node_name(state, id));
  for (const auto& [id, votes] : state.view.votes) names.insert(node_name(state, id));
  for (const auto& [id, member] : state.view.voters) {
    if (member.phase == MemberPhase::synced) names.erase(node_name(state, id));
  }
  return names;
}

}  // namespace

std::optional<Notice> view_blocker(const ClusterState& state) {
  if (!state.is_accepted()) return notice::state_not_accepted();
  switch (state.view.authority) {
    case Authority::restricted:
      return notice::too_few_daemons(missing_daemons(state));
    case Authority::pending:
      return notice::view_not_committed();
    case Authority::committed:
      break;
  }
  return std::nullopt;
}

namespace {

// Returns the number of synced voters other than `without`, and the number of all voters.
std::pair<std::size_t, std::size_t> count_synced(const ClusterState& state,
                                                 std::optional<NodeId> without) {
  std::size_t synced = 0;
  for (const auto& [id, votes] : state.view.votes) {
    if (id != without && synced_voter(state, id) != nullptr) ++synced;
  }
  return {synced, voter_count(state)};
}

}  // namespace

bool synced_half(const ClusterState& state, std::optional<NodeId> without) {
  const auto [synced, all] = count_synced(state, without);
  return synced * 2 >= all;
}

bool synced_node_majority(const ClusterState& state) {
  const auto [synced, all] = count_synced(state, std::nullopt);
  return synced * 2 > all;
}

bool synced_vote_majority(const ClusterState& state, std::optional<NodeId> without) {
  std::uint64_t all = state.view.device_votes;
  std::uint64_t ours = state.view.device_votes;
  for (const auto& [id, votes] : state.view.votes) {
    all += votes;
    if (id != without && synced_voter(state, id) != nullptr) ours += votes;
  }
  return ours * 2 > all && synced_half(state, without);
}

std::optional<Notice> fence_rate_blocker(const ClusterState& state, ClusterTime now) {
  static constexpr Duration kHour{3600000};
  const auto& limit = state.config.cluster.max_fences_per_hour;
  if (!limit) return std::nullopt;
  std::uint32_t fences = 0;
  for (const auto& [id, node] : state.nodes) {
    if (node.power && node.power->kind == PowerOpKind::fence) ++fences;
    for (const auto& [boot, death] : node.dead) {
      if (death.for_drill) continue;
      if ((death.cause == DeathCause::fenced || death.announced) && now - death.at < kHour)
        ++fences;
    }
  }
  if (fences < *limit) return std::nullopt;
  return notice::fence_rate_limit_reached(fences, *limit);
}

namespace {

// Returns the sum of the priorities of the VMs that the node holds.
std::uint64_t weight_of(const ClusterState& state, NodeId node) {
  std::uint64_t weight = 0;
  for (const auto& [id, vm] : state.vms.on(node)) {
    if (const auto rules = resolved(state, vm)) weight += rules->priority;
  }
  return weight;
}

}  // namespace

bool yields_split(const ClusterState& state, NodeId node) {
  const auto is_current = [](const auto& copy) { return copy.second.state == CopyState::current; };
  bool yields = false;
  for (const auto& [name, mirror] : state.mirrors) {
    if (!mirror.vm || std::ranges::count_if(mirror.copies, is_current) != 1) continue;
    if (std::ranges::find_if(mirror.copies, is_current)->first == node) return false;
    yields = true;
  }
  return yields;
}

Duration fence_delay(const ClusterState& state, NodeId target) {
  const bool has_quorum_device = state.view.device_votes > 0;
  if (state.view.votes.size() != 2 || state.view.voters.size() != 1 || has_quorum_device) {
    return Duration(0);
  }
  const NodeId self = state.view.voters.begin()->first;
  const std::uint64_t ours = weight_of(state, self);
  const std::uint64_t theirs = weight_of(state, target);
  const bool better = ours != theirs ? ours > theirs : self < target;
  if (yields_split(state, target) || (better && !yields_split(state, self))) return Duration(0);
  // With outdated knowledge of each other's VMs, both nodes may wait. The lower id fences first.
  const Duration delay = state.config.cluster.priority_delay;
  return self < target ? delay : delay + delay / 2;
}

std::optional<Notice> satellite_loss_blocker(const ClusterState& state) {
  const auto& satellites = state.satellites.nodes;
  const std::size_t limit = std::max<std::size_t>(3, satellites.size() / 10);
  std::vector<NodeId> lost;
  for (const auto& [id, satellite] : satellites) {
    if (!satellite.suspect) continue;
    // The silence of the others has an explanation.
    const NodeState& node = state.nodes.at(id);
    const bool stopped = node.clean_shutdown || (node.loss && node.loss->shut_down_cleanly);
    if (node.boot != BootId{} && !node.dead.contains(node.boot) && !stopped) lost.push_back(id);
  }
  if (lost.size() <= limit) return std::nullopt;
  std::set<std::string> domains;
  for (const std::string& label : state.config.cluster.reserve_failure_domains) {
    for (const NodeId id : lost) {
      const std::string* const value = label_value(node_declaration(state, id), label);
      if (value != nullptr) domains.insert(label + "=" + *value);
    }
  }
  return notice::fence_too_many_satellites_lost(lost.size(), limit, domains);
}

std::optional<Notice> fence_blocker(const ClusterState& state, ClusterTime now) {
  // A lost node counts as unhealthy for this long.
  static constexpr Duration kWindow{600000};
  std::uint64_t configured = state.view.votes.size();
  std::uint64_t lost = 0;
  for (const auto& [id, node] : state.nodes) {
    if (!state.view.votes.contains(id)) continue;
    if (node.loss && !node.loss->cold_start && now - node.loss->since <= kWindow) ++lost;
    // Nodes that are confirmed dead do not count, so that successive failures do not block fencing.
    if (!node.loss && member_of(state, id) == nullptr && node.dead.contains(node.boot)) {
      --configured;
    }
  }
  if (auto blocker = fence_rate_blocker(state, now)) return blocker;
  if (auto blocker = satellite_loss_blocker(state)) return blocker;
  const std::uint64_t healthy = configured - std::min(lost, configured);
  const auto percent = state.config.cluster.min_healthy_percent;
  if (healthy * 100 >= configured * percent) return std::nullopt;
  return notice::fence_below_min_healthy(healthy, configured, percent);
}

std::optional<ClusterTime> quarantined_until(const NodeState& node, ClusterTime now) {
  const auto& exits = node.unclean_exits;
  if (exits.size() < kUncleanExits) return std::nullopt;
  // The quarantine ends when the oldest of the last kUncleanExits exits leaves the window.
  const ClusterTime until = exits[exits.size() - kUncleanExits] + kUncleanWindow;
  return until > now ? std::optional(until) : std::nullopt;
}

std::optional<NodeId> absent_possible_host(const ClusterState& state, const VmState& vm) {
  for (const NodeId id : vm.awaiting) {
    if (member_of(state, id) == nullptr && may_run_unreported_vms(state, id)) return id;
  }
  return std::nullopt;
}

bool had_undeclared(const NodeState& node, const VmId& vm) {
  const auto& listed = node.facts.undeclared;
  return listed.contains(vm) || listed.size() >= kUndeclaredLimit;
}

std::vector<Undeclared> undeclared_domains(const ClusterState& state) {
  std::vector<Undeclared> found;
  for (const auto& [id, node] : state.nodes) {
    if (member_of(state, id) == nullptr && !state.view.daemon_down.contains(id)) continue;
    for (const auto& [vm, domain] : node.facts.undeclared) {
      // The list still contains a VM that was declared after the node's last report.
      if (!state.vms.contains(vm)) found.push_back({id, vm, domain});
    }
  }
  return found;
}

bool may_run_unreported_vms(const ClusterState& state, NodeId id) {
  if (cannot_run_vms(state, id)) return false;
  if (member_of(state, id) != nullptr || state.view.daemon_down.contains(id)) return true;
  const auto found = state.nodes.find(id);
  if (found == state.nodes.end()) return false;
  const NodeState& node = found->second;
  const bool dead = node.boot == BootId{} || node.dead.contains(node.boot);
  return !dead && !node.clean_shutdown && !(node.loss && node.loss->shut_down_cleanly);
}

namespace {

// Returns true if the node cannot be running the new VM, so that its report is not needed.
bool cannot_be_running(const ClusterState& state, NodeId id, const VmId& vm) {
  if (cannot_run_vms(state, id)) return true;
  if (member_of(state, id) != nullptr || state.view.daemon_down.contains(id)) return false;
  const auto node = state.nodes.find(id);
  if (node == state.nodes.end() || node->second.boot == BootId{}) return true;
  return node->second.dead.contains(node->second.boot) && !had_undeclared(node->second, vm);
}

Notice why_report_is_missing(const ClusterState& state, NodeId id) {
  const std::string name = node_name(state, id);
  const Member* member = member_of(state, id);
  const bool out_of_ring = member == nullptr && !state.view.daemon_down.contains(id);
  if (out_of_ring && is_dead(state, {id, state.nodes.at(id).boot})) {
    return notice::report_pending_until_boot(name);
  }
  const bool too_old =
      member != nullptr && member->boot != BootId{} && member->feature_level < state.feature_level;
  return too_old ? notice::report_impossible_too_old(name) : notice::report_pending(name);
}

}  // namespace

std::optional<Notice> missing_report(const ClusterState& state, const VmId& vm_id,
                                     const VmState& vm) {
  for (const auto& [host, observed] : vm.holders) {
    if (in_view(state, host) && !member_of(state, host.node)->inventory_done) {
      return why_report_is_missing(state, host.node);
    }
  }
  for (const NodeId id : vm.awaiting) {
    if (cannot_be_running(state, id, vm_id)) continue;
    const auto& awaiting = member_of(state, id) != nullptr ? notice::awaiting_member_report
                                                           : notice::awaiting_absent_node_report;
    return awaiting(why_report_is_missing(state, id), vm.name, node_name(state, id));
  }
  return std::nullopt;
}

bool holds_vms(const ClusterState& state, const NodeBoot& host) {
  const auto node = state.nodes.find(host.node);
  if (node != state.nodes.end() && node->second.boot == host.boot) {
    for (const auto& [name, held] : node->second.resources) {
      if (has_exclusive(state.config, {name})) return true;
    }
  }
  for (const auto& [name, plan] : state.sites.plans) {
    if (plan.receiving_node == host) return true;
  }
  for (const auto& [id, job] : state.volumes.jobs) {
    if (job.run && job.run->executor == host) return true;
  }
  return std::ranges::any_of(state.vms.on(host.node),
                             [&](const auto& vm) { return vm.second.holders.contains(host); });
}

bool may_be_off_instead(const ClusterState& state, NodeId id, const Loss& other) {
  const auto& loss = state.nodes.at(id).loss;
  const auto lost = other.lost_during_fence.find(id);
  return loss && lost != other.lost_during_fence.end() && lost->second == loss->at;
}

bool is_fully_drained(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  return node.maintenance && !holds_vms(state, {id, node.boot});
}

bool is_migration(VmOpKind kind) {
  return kind == VmOpKind::migrate || kind == VmOpKind::migrate_finish ||
         kind == VmOpKind::migrate_cleanup;
}

bool migrates_to(const VmOperation& operation, const NodeBoot& host) {
  return operation.migration && operation.migration->target == host;
}

bool takes_part(const VmOperation& operation, const NodeBoot& host) {
  return operation.executor == host || migrates_to(operation, host);
}

std::optional<Notice> unconfirmed_notice(const ClusterState& state, const VmState& vm) {
  const auto host = active_on(vm);
  if (!host || is_reporting(state, *host)) return std::nullopt;
  return notice::vm_state_unconfirmed(vm.name, node_name(state, host->node));
}

}  // namespace clusterd

#include "tests/sim/rule_workload.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/placement/scheduler/repair_status.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/notices/reserve.h"
#include "tests/sim/nemesis.h"
#include "tests/sim/site.h"

namespace clusterd::sim {
namespace {

// Allows for the longest delay after a failed migration.
constexpr SimTime kRepairBound = std::chrono::minutes(45);
constexpr std::uint8_t kDenialsUntilAdvice = 5;

std::string rack_name(std::uint64_t number) {
  return "r" + std::to_string(number);
}

void remove_selectors(PlacementRules& rules) {
  for (const char* label : {"rack", "host"}) rules.node_selector.erase(label);
}

template <class Map>
const auto& any_element(const Map& map, Prng& prng) {
  return *std::next(map.begin(), static_cast<std::ptrdiff_t>(prng.below(map.size())));
}

std::string label_of(const Configuration& config, const std::string& node, const std::string& key) {
  const auto declared = config.nodes.find(node);
  if (declared == config.nodes.end()) return "";
  const auto value = declared->second.labels.find(key);
  return value == declared->second.labels.end() ? "" : value->second;
}

// Returns where `vm migrate` would take the VM.
std::optional<NodeId> manual_target(const ClusterState& state, VmId id, ClusterTime now) {
  if (!running_node(state, id) || live_migration_blocker(state, id)) return std::nullopt;
  const auto found = find_destination(state, id, std::nullopt, now);
  const auto* chosen = std::get_if<Chosen>(&found);
  return chosen != nullptr ? std::optional(chosen->node) : std::nullopt;
}

// Describes how an operator could migrate the VM away. Returns an empty string if none is found.
std::string manual_repair(const ClusterState& state, VmId id, ClusterTime now) {
  for (const auto& [other, vm] : state.vms) {
    if (should_run(vm) && vm.holders.empty()) return "";  // it has a claim to the free capacity
  }
  if (const auto to = manual_target(state, id, now)) return "it can migrate to " + name_of(*to);
  // No room is made for these.
  if (resolved(state, state.vms.at(id))->preemptible || is_replicable(state.vms.at(id))) return "";
  for (const auto& [other, vm] : state.vms) {
    const auto to = other == id ? std::nullopt : manual_target(state, other, now);
    if (!to || is_replicable(vm)) continue;  // a handover would leave it unprotected
    // A VM that an operator has sent to a full node waits for that node, and goes nowhere else.
    if (vm.migration.requested && vm.migration.requested->to) continue;
    // A VM that breaks no rule is not moved to a node that is a last resort for it.
    if (quarantined_until(state.nodes.at(*to), now) || avoids(vm, *to, now)) continue;
    ClusterState after = state;
    const NodeBoot host{*to, state.view.member(*to).boot};
    after.vms.at(other).holders = {{host, vm.holders.begin()->second}};
    if (manual_target(after, id, now)) return vm.name + " can make room for it";
  }
  return "";
}

std::vector<ViolationReport> reported_violations(const SimNode& node) {
  return report_violations(node.state(), plan_vms(node.state(), node.cluster_time()));
}

}  // namespace

std::string broken_rule(const SimWorld& world, const ClusterState& state, VmId id, NodeId node) {
  const Configuration& config = state.config;
  const std::string& name = state.vms.at(id).name;
  const auto declared = config.vms.find(name);
  if (declared == config.vms.end() || declared->second.domain.uuid != id) return "";
  const PlacementRules own = declared->second.policy.placement.value_or(PlacementRules{});
  const std::string host = node_name(state, node);
  if (own.avoid.contains(host)) return "avoid";
  if (!own.allow.empty() && !own.allow.contains(host)) return "allow";
  for (const auto& [key, values] : own.node_selector) {
    if (!values.contains(label_of(config, host, key))) return "node_selector " + key;
  }
  for (const auto& [other_name, other] : config.vms) {
    const auto& theirs = other.policy.placement;
    const bool names = own.anti_affinity.contains(other_name);
    const bool is_named = theirs && theirs->anti_affinity.contains(name);
    if (!names && !is_named) continue;
    const auto there = active_on(state.vms.at(other.domain.uuid));
    if (!there) continue;
    const auto& domains = world.hosts().at(there->node).domains;
    const auto domain = domains.find(other.domain.uuid);
    // Manually started VMs are not the cluster's decision.
    if (domain == domains.end() || domain->second.started_by == OpId{}) continue;
    const auto shares = [&](const std::string& key) {
      // The nodes of a recovery site may lack the label.
      const std::string value = label_of(config, host, key);
      return !value.empty() && value == label_of(config, node_name(state, there->node), key);
    };
    if (there->node == node || (names && shares(own.anti_affinity_by)) ||
        (is_named && shares(theirs->anti_affinity_by))) {
      return "anti_affinity with " + other_name;
    }
  }
  return "";
}

void draw_racks(SimOptions& sim, std::uint64_t seed) {
  Prng prng(seed);
  if (!prng.chance(400)) return;
  const auto racks = static_cast<std::uint32_t>(prng.between(2, std::clamp(sim.nodes, 2U, 4U)));
  sim.node.racks = racks;
  const bool reserved = prng.chance(400);
  sim.adjust = [before = std::move(sim.adjust), racks, reserved](Declarations& all) {
    if (before) before(all);
    std::uint32_t count = 0;
    for (auto& [name, node] : all.nodes) {
      node.labels["rack"] = rack_name(count++ % racks);
      node.labels["host"] = name;
    }
    if (reserved) all.cluster->reserve_failure_domains = {"rack"};
  };
}

void Nemesis::rack_failure(Prng& prng) {
  const SimOptions& options = cluster_.options();
  if (options.node.racks == 0) return;
  const auto first = static_cast<std::uint32_t>(prng.below(options.node.racks) + 1);
  for (std::uint32_t number = first; number <= options.nodes; number += options.node.racks) {
    cluster_.power_cut(number);
    power_back_later(prng, NodeId(number));
  }
}

void Checkers::check_current_rules(const SimHost& executor, VmId vm, NodeId target) {
  const DaemonView view = view_of_(executor.id);
  if (!view.known || !view.state->vms.contains(vm)) return;
  const ClusterState& state = *view.state;
  const auto& operation = state.vms.at(vm).operation;
  if (!operation) return;
  // The rules may have changed since the operation was logged.
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    if (event->second.at < operation->since) break;
    if (event->second.kind == EventKind::configuration) return;
  }
  if (const std::string rule = broken_rule(env_.world, state, vm, target); !rule.empty()) {
    fail("S4", name_of(vm) + " is placed on " + name_of(target) + " against " + rule);
  }
}

void RuleWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  if (cluster_.options().node.racks == 0) return;
  const SimTime mean = std::chrono::seconds(prng_.between(5, 90));
  for (SimTime at = begin; (at += between(prng_, SimTime(0), 2 * mean)) < end;) {
    schedule.add(at, "change_rules", prng_.next(), [this](Prng& own) {
      const NodeId id(static_cast<std::uint32_t>(own.below(cluster_.options().nodes) + 1));
      if (quiet_ || !cluster_.node(id).running()) return;
      const ClusterState& state = cluster_.node(id).state();
      if (state.config.vms.empty() || state.config.nodes.empty()) return;
      cluster_.send(id, draw_change(state, own));
    });
  }
}

// The change may be invalid or break the reserve, and is then rejected.
ApplyConfiguration RuleWorkload::draw_change(const ClusterState& state, Prng& prng) const {
  ApplyConfiguration change;
  change.base = state.config.version;
  const auto& [vm_name, vm] = any_element(state.config.vms, prng);
  const std::string other = any_element(state.config.vms, prng).first;
  const auto& [host, node] = any_element(state.config.nodes, prng);
  const std::string rack = rack_name(prng.below(cluster_.options().node.racks));
  const auto changed_node = [&change, name = host, old = node]() -> NodeDeclaration& {
    return change.upsert.nodes[name] = old;
  };
  PlacementRules rules = vm.policy.placement.value_or(PlacementRules{});
  const std::uint64_t kind = prng.below(8);
  if (kind == 0) rules.avoid.insert(host);
  if (kind == 1 || kind >= 6) remove_selectors(rules);
  if (kind == 1) rules.node_selector["rack"] = {rack};
  if (kind == 2 || kind == 3) rules.anti_affinity.insert(other);
  if (kind == 3) rules.anti_affinity_by = "rack";
  if (kind == 4) changed_node().labels["rack"] = rack;
  if (kind == 5) rules.prefer.nodes = {{host, any_element(state.config.nodes, prng).first}};
  if (kind >= 6) {
    // The VM must move to a node that is full, so another VM has to make room.
    rules.node_selector["host"] = {host};
    Resources capacity = cluster_.options().node.size.total;
    for (const auto& [id, world] : cluster_.env().world.hosts()) {
      if (name_of(id) != host || world.domains.empty()) continue;
      const std::uint64_t used = cluster_.options().vm_size.memory * world.domains.size();
      capacity.memory = std::min(capacity.memory, used);
      changed_node().capacity = capacity;
    }
  }
  (change.upsert.vms[vm_name] = vm).policy.placement = rules;
  return change;
}

std::optional<PlacementRules> RuleWorkload::initial_rules(const Declarations& initial,
                                                          const std::string& name,
                                                          const VmDeclaration& vm) const {
  if (initial.vms.contains(name)) return initial.vms.at(name).policy.placement;
  const SimSite* site = cluster_.env().site;
  std::optional<PlacementRules> rules = vm.policy.placement;
  // RenameWorkload restores the name at home. A site that runs the VM keeps the other one.
  const std::string first_name = name_of(vm.domain.uuid);
  if (site == nullptr || !rules || initial.vms.contains(first_name)) return rules;
  // The rules of a standby VM were mapped from those of the home site.
  const Declarations home = site->peer().cluster().declarations();
  const PlacementRules& at_home = *home.vms.at(first_name).policy.placement;
  const bool is_relaxed = std::ranges::any_of(home.recovery_plans, [&](const auto& plan) {
    return plan.second.vms.contains(first_name) &&
           plan.second.placement.rules == StandbyRules::relax;
  });
  remove_selectors(*rules);
  rules->avoid.clear();
  rules->anti_affinity_by.clear();
  std::erase_if(rules->anti_affinity, [&](const std::string& other) {
    const VmId id = cluster_.authority()->state().config.vms.at(other).domain.uuid;
    return is_relaxed || !at_home.anti_affinity.contains(name_of(id));
  });
  return rules;
}

bool RuleWorkload::wind_up() {
  if (cluster_.options().node.racks == 0 && cluster_.env().site == nullptr) return true;
  const SimNode* authority = cluster_.authority();
  if (authority == nullptr) return false;
  const Configuration& config = authority->state().config;
  const Declarations initial = cluster_.declarations();
  ApplyConfiguration change;
  change.base = config.version;
  for (const auto& [name, vm] : config.vms) {
    const auto rules = initial_rules(initial, name, vm);
    if (vm.policy.placement != rules) (change.upsert.vms[name] = vm).policy.placement = rules;
  }
  for (const auto& [name, node] : config.nodes) {
    if (node.capacity) (change.upsert.nodes[name] = node).capacity.reset();
  }
  if (change.upsert.vms.empty() && change.upsert.nodes.empty()) return true;
  // A VM that fits nowhere needs no reserve, so admission control can reject even this change. The
  // operator then follows the advice of the rejection.
  if (denials_ >= kDenialsUntilAdvice) {
    (change.upsert.cluster = config.cluster)->admission = Admission::warn;
  }
  const ClientId client = cluster_.send(authority->id(), std::move(change));
  cluster_.run_for(std::chrono::seconds(5));
  const auto is_denial = [](const Notice& one) {
    return one.contains(notice::admission_denied) || one.contains(notice::admission_domain_denied);
  };
  const ControlReply* reply = cluster_.reply_to(client);
  if (reply != nullptr && std::ranges::any_of(reply->notices, is_denial)) ++denials_;
  return false;
}

void RuleWorkload::check(Prng& /*prng*/) {
  // Let operations finish that were in progress when the last VM started.
  cluster_.run_for(std::chrono::minutes(1));
  check_changes();
  finish_repairs(cluster_);
}

void RuleWorkload::check_changes() {
  if (cluster_.options().node.racks == 0) return;
  for (std::int64_t left = prng_.between(1, 4); left > 0 && !cluster_.violated(); --left) {
    const SimNode* authority = cluster_.authority();
    if (authority == nullptr || authority->state().config.vms.empty()) return;
    cluster_.env().trace.log([] { return std::string("a rule is changed without faults"); });
    const std::uint64_t first_event = authority->state().next_event;
    cluster_.request(authority->id(), draw_change(authority->state(), prng_));
    if (left == 1 || prng_.chance(500)) finish_repairs(cluster_);
    if (authority = cluster_.authority(); authority == nullptr) return;
    const auto& history = authority->state().history;
    for (auto event = history.lower_bound(first_event); event != history.end(); ++event) {
      const auto cause = event->second.cause;
      if (event->second.kind == EventKind::vm_stopping &&
          (cause == Cause::placement_rule || cause == Cause::make_room)) {
        cluster_.checkers().fail("L4", "a repair stopped " + name_of(*event->second.vm));
      }
    }
  }
}

void relax_admission(SimCluster& cluster, const SimNode& via) {
  const Configuration& config = via.state().config;
  if (config.cluster.admission != Admission::enforce) return;
  ApplyConfiguration change{.base = config.version};
  change.upsert.cluster = config.cluster;
  change.upsert.cluster->admission = Admission::warn;
  cluster.send(via.id(), std::move(change));
}

void finish_repairs(SimCluster& cluster) {
  const auto in_progress = [&]() -> std::string {
    if (std::string problem = cluster.unsettled(); !problem.empty()) return problem;
    for (const ViolationReport& one : reported_violations(*cluster.authority())) {
      // With `on_unhealthy: alert`, a guest that has panicked waits for an operator.
      const ClusterState& state = cluster.authority()->state();
      const VmState& vm = state.vms.at(state.config.vms.at(one.vm).domain.uuid);
      if (const auto host = active_on(vm);
          host && vm.holders.at(*host).state == DomainState::crashed)
        continue;
      if (one.repair != Repair::impossible) return "the repair of " + one.vm + " does not end";
    }
    return "";
  };
  const SimTime end = cluster.now() + kRepairBound;
  while (!cluster.violated() && !in_progress().empty()) {
    if (cluster.now() >= end) return cluster.checkers().fail("L4", in_progress());
    cluster.run_for(std::chrono::milliseconds(5003));  // no multiple of a periodic entry
  }
  if (cluster.violated()) return;
  const SimNode& authority = *cluster.authority();
  check_remaining_violations(cluster, authority.state(), reported_violations(authority));
}

void check_remaining_violations(SimCluster& cluster, const ClusterState& state,
                                const std::vector<ViolationReport>& reported) {
  for (const auto& [id, vm] : state.vms) {
    const auto host = active_on(vm);
    if (!host || !should_run(vm)) continue;
    const std::string rule = broken_rule(cluster.env().world, state, id, host->node);
    if (rule.empty()) continue;
    const std::string subject = vm.name + " still violates " + rule;
    if (std::ranges::count(reported, vm.name, &ViolationReport::vm) == 0) {
      return cluster.checkers().fail("L4", subject + ", but the status does not list it");
    }
    const std::string repair = manual_repair(state, id, cluster.authority()->cluster_time());
    if (!repair.empty()) return cluster.checkers().fail("L4", subject + ", although " + repair);
  }
}

}  // namespace clusterd::sim

#include "clusterd/engine/admin/status/guest_status.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/health.h"

namespace clusterd {
namespace {

// Returns the node on which the VM is active, if its messages reach this node.
std::optional<NodeId> sharing_node(const ClusterState& state, const LocalView& local,
                                   const VmState& vm) {
  const auto host = active_on(vm);
  const bool reachable = local.active && host && in_view(state, *host) &&
                         synced_member(state, host->node) != nullptr &&
                         !local.unconfirmed.contains(host->node);
  return reachable ? std::optional(host->node) : std::nullopt;
}

// Returns nullptr if the guest has no details, or if they may be outdated.
const GuestDetails* current_details(const ClusterState& state, const LocalView& local,
                                    const VmId& id, VmStatus status) {
  const VmState& vm = state.vms.at(id);
  const auto node = sharing_node(state, local, vm);
  if (!node || status != VmStatus::running) return nullptr;
  // Without libvirt, a check through the agent has no results, and would keep its last one.
  if (!state.nodes.at(*node).facts.problem.empty()) return nullptr;
  const auto shared = local.guests.find(*node);
  if (shared == local.guests.end()) return nullptr;
  const NodeGuests& sent = *shared->second;
  if (sent.incarnation != synced_member(state, *node)->incarnation) return nullptr;
  const auto found = sent.guests.find(id);
  if (found == sent.guests.end() || found->second.generation != vm.generation) return nullptr;
  return &found->second;
}

// Unlike balancing, this does not fall back on a sample from the VM's previous node.
std::optional<MeasuredUse> current_use(const ClusterState& state, const LocalView& local,
                                       const VmId& id, ClusterTime now) {
  const auto node = sharing_node(state, local, state.vms.at(id));
  if (!node || !local.load) return std::nullopt;
  const auto sample = local.load->find(*node);
  if (sample == local.load->end() || sample->second.expires <= now) return std::nullopt;
  const auto& vms = sample->second.load.vms;
  return vms.contains(id) ? std::optional(vms.at(id)) : std::nullopt;
}

}  // namespace

void report_guest(const ClusterState& state, const LocalView& local, const VmId& id,
                  VmReport& report) {
  const GuestDetails* details = current_details(state, local, id, report.state);
  if (details == nullptr) return;
  report.addresses = details->addresses;
  const VmState& vm = state.vms.at(id);
  // A script may wait for the checks that it has just declared, before the node has started them.
  if (details->default_health == Health::none || health_policy(state, vm) != nullptr) return;
  if (report.health == Health::unchecked) report.health = details->default_health;
  if (report.health != Health::agent_silent || report.reason) return;
  if (const auto policy = resolved(state, vm)) {
    report.reason = notice::guest_agent_silent(policy->health.default_alarm_after);
  }
}

void explain_guest(const ClusterState& state, const LocalView& local, const VmId& id,
                   ClusterTime now, ExplainReport& report) {
  report.load = current_use(state, local, id, now);
  const VmState& vm = state.vms.at(id);
  const auto policy = resolved(state, vm);
  if (!policy) return;
  const HealthPolicy& health = policy->health;
  const auto host = active_on(vm);
  const bool by_default =
      !has_checks(health) && health.default_check && host && vm.holders.at(*host).had_agent;
  if (health.guest_agent || by_default) report.checks.push_back({"guest_agent", {}, !by_default});
  for (const Probe& probe : health.probes) report.checks.push_back({probe.name, probe.kind});
  const GuestDetails* details = current_details(state, local, id, report.vm.state);
  if (details == nullptr) return;
  for (ExplainReport::Check& check : report.checks) {
    const auto result = details->checks.find(check.probe ? check.name : kAgentCheck);
    if (result == details->checks.end()) continue;
    check.status = result->second.status;
    check.detail = result->second.detail;
  }
}

}  // namespace clusterd

#include "clusterd/engine/admin/status/guest_status.h"

#include "clusterd/engine/admin/status/vm_status.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/health/guest_health.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/status.h"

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

std::vector<Notice> describe_checks(const NoticeType<2>& type,
                                    const std::vector<std::string>& names,
                                    const GuestDetails* details) {
  std::vector<Notice> notices;
  for (const std::string& name : names) {
    const bool has_result = details != nullptr && details->checks.contains(name);
    notices.push_back(type(check_label(name), has_result ? details->checks.at(name).detail : ""));
  }
  return notices;
}

// Returns why the guest has not come up, and what happens to it.
Notice describe_overdue_boot(const ClusterState& state, const VmState& vm,
                             const MissingChecks& missing, const GuestDetails* details,
                             Health health) {
  const HealthPolicy& policy = health_settings(state, vm);
  std::vector<Notice> parts{notice::guest_boot_overdue(
      policy.boot_grace, describe_checks(notice::check_missing, missing.expected, details))};
  const bool is_declared = policy.guest_agent || missing.expected.back() != kAgentCheck;
  if (is_declared && health == Health::booting && policy.on_unhealthy != OnUnhealthy::alert) {
    parts.push_back(has_exhausted_restarts(state, vm) ? notice::boot_restarts_exhausted()
                                                      : notice::boot_uses_disks());
  }
  if (const PendingBoot& boot = *vm.guest.boot; !boot.diagnostics.empty()) {
    parts.push_back(notice::boot_screenshot(vm.name, node_name(state, boot.saved_on)));
  }
  return notice::several_reasons(parts);
}

// The logged health covers only the declared checks, and only the failures that restart a guest.
// Returns whether a check is missing.
bool report_missing_checks(const ClusterState& state, const VmState& vm,
                           const GuestDetails* details, ClusterTime now, VmReport& report) {
  const MissingChecks missing = missing_checks(state, vm);
  if (missing.expected.empty() && missing.unproven.empty()) return false;
  const bool runs = report.state == VmStatus::running || report.state == VmStatus::migrating;
  const bool restarts = report.state == VmStatus::stopping || report.state == VmStatus::starting ||
                        report.state == VmStatus::pending;
  const Health logged = report.health;
  const bool is_fine =
      logged == Health::healthy || logged == Health::degraded || logged == Health::unchecked;
  const auto deadline = boot_deadline(state, vm);
  if (deadline && now >= *deadline && (runs || restarts)) {
    const Notice overdue = describe_overdue_boot(state, vm, missing, details, logged);
    const bool is_repeated = report.reason && (*report.reason == notice::check_not_yet_passed ||
                                               *report.reason == notice::check_never_passed);
    report.reason = is_repeated ? overdue : join_reasons(overdue, report.reason);
    // A probe that needs the agent cannot run until the guest has come up.
    const bool lacks_agent =
        report.reason->contains(notice::check_not_run) && missing.expected.front() == kAgentCheck;
    if (runs &&
        (is_fine || logged == Health::booting || (logged == Health::unknown && lacks_agent))) {
      report.health = Health::boot_overdue;
    }
    return true;
  }
  // Below kGuestRecordLevel, only the node times the boot_grace of a required check.
  if (runs && !deadline && logged == Health::booting &&
      report.reason == notice::check_never_passed) {
    report.health = Health::unproven;
  }
  if (!runs || !is_fine || desired(vm) != DesiredState::running) return true;
  const auto& given = vm.holders.at(*active_on(vm)).health_reason;
  // The node gives this reason when the boot_grace of its watch has ended.
  if (!missing.unproven.empty() && given && *given != notice::checks_just_started) {
    const Notice unproven =
        notice::several_reasons(describe_checks(notice::check_unproven, missing.unproven, details));
    report.health = Health::unproven;
    report.reason = report.reason == given ? unproven : join_reasons(unproven, report.reason);
  } else {
    report.health = Health::booting;
  }
  return true;
}

}  // namespace

void report_guest(const ClusterState& state, const LocalView& local, const VmId& id,
                  ClusterTime now, VmReport& report) {
  const VmState& vm = state.vms.at(id);
  const GuestDetails* details = current_details(state, local, id, report.state);
  if (details != nullptr) report.addresses = details->addresses;
  if (report_missing_checks(state, vm, details, now, report) || details == nullptr) return;
  const HealthPolicy* declared = health_policy(state, vm);
  if (declared != nullptr && details->default_health == Health::agent_silent) {
    report.reason =
        join_reasons(report.reason, notice::guest_agent_silent(tolerated_silence(*declared)));
  }
  // A script may wait for the checks that it has just declared, before the node has started them.
  if (details->default_health == Health::none || declared != nullptr) return;
  const bool is_forgotten = vm.guest.resets > 0 && !vm.guest.proven.agent;
  if (report.health == Health::unchecked && !is_forgotten) report.health = details->default_health;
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
  const bool has_agent = host && (vm.holders.at(*host).had_agent || vm.guest.proven.agent);
  const bool by_default = !has_checks(health) && health.default_check && has_agent;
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

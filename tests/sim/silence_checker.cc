#include "tests/sim/silence_checker.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/render.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kSilenceInterval = std::chrono::seconds(2);
constexpr SimTime kSilenceMargin = std::chrono::seconds(30);
// A node that fails right after the first answer may not have logged its proof.
constexpr SimTime kTimeToRemember = std::chrono::seconds(20);

bool has_alarm_about(const SimNode& authority, const std::string& vm) {
  const StatusReport status = report_current_status(authority.state(), authority.local(),
                                                    authority.cluster_time(), nullptr);
  const auto names_vm = [&](const Notice& alarm) {
    return alarm.code().starts_with("alarm_vm_") && render(alarm).find(vm) != std::string::npos;
  };
  const auto is_acknowledged = [&](const auto& one) {
    return std::ranges::any_of(one.alarms, names_vm);
  };
  return std::ranges::any_of(status.alarms, names_vm) ||
         std::ranges::any_of(status.acknowledged, is_acknowledged);
}

}  // namespace

void SilenceChecker::start() {
  cluster_.env().queue.after(kSilenceInterval, [this] {
    start();
    const SimNode* authority = cluster_.authority();
    if (authority != nullptr && !authority->flipped()) examine(*authority);
  });
}

void SilenceChecker::examine(const SimNode& authority) {
  const ClusterState& state = authority.state();
  const bool may_have_lost_entries =
      std::exchange(untrusted_since_, state.untrusted_since) != state.untrusted_since;
  if (may_have_lost_entries || state.feature_level < kGuestRecordLevel) guests_.clear();
  std::erase_if(guests_, [&](const auto& guest) { return !state.vms.contains(guest.first); });
  // A new daemon begins its checks again, and a command gives the guest a new boot_grace.
  if (std::exchange(epoch_, state.position.epoch) != state.position.epoch) {
    for (auto& [id, guest] : guests_) guest.silent = {};
  }
  for (auto next = state.history.lower_bound(std::exchange(next_event_, state.next_event));
       next != state.history.end(); ++next) {
    const HistoryEvent& event = next->second;
    const bool renews = event.kind == EventKind::command ||
                        (event.kind == EventKind::vm_starting && event.cause == Cause::desired);
    if (renews && event.vm && guests_.contains(*event.vm)) guests_.at(*event.vm).silent = {};
  }
  for (const auto& [id, vm] : state.vms) {
    if (vm_declaration(state, vm) == nullptr) continue;
    const HealthPolicy& policy = health_settings(state, vm);
    Guest& guest = guests_[id];
    if (guest.policy != policy || guest.resets != vm.guest.resets)
      guest = {policy, vm.guest.resets};
    observe(authority, id, vm, guest);
    if (guest.silent <= SimTime(policy.boot_grace) + kSilenceMargin) continue;
    if (!has_alarm_about(authority, vm.name)) {
      cluster_.checkers().fail("H3", vm.name + " has been silent for too long without an alarm");
    }
    guest.silent -= 5 * kSilenceInterval;  // a status is expensive
  }
}

void SilenceChecker::observe(const SimNode& authority, const VmId& id, const VmState& vm,
                             Guest& guest) const {
  const ClusterState& state = authority.state();
  const auto host = active_on(vm);
  const bool is_restarting = !host || (vm.operation && vm.operation->cause == Cause::unhealthy);
  if (is_restarting && should_run(vm)) {
    // The next boot has its own boot_grace, unless this one has not come up either.
    if (!vm.guest.boot) guest.silent = {};
    guest.silent = std::min(guest.silent, SimTime(guest.policy.boot_grace));
    return;
  }
  const SimTime before = std::exchange(guest.silent, {});
  if (!should_run(vm) || vm.operation || vm.holders.size() != 1) return;
  const SimNode& node = cluster_.node(host->node.value);
  const auto domain = node.host().domains.find(id);
  const bool is_checked = node.responsive_for() >= kSilenceInterval && !node.flipped() &&
                          node.local().active && authority.responsive() &&
                          synced_member(state, host->node) != nullptr &&
                          state.nodes.at(host->node).facts.problem.empty();
  if (!is_checked || domain == node.host().domains.end()) return;
  if (domain->second.state != DomainState::running) return;
  const ObservedState& observed = vm.holders.at(*host);
  if (observed.state != DomainState::running) return;
  if (observed.had_agent && domain->second.agent_responds())
    guest.agent_passing += kSilenceInterval;
  if (observed.health == Health::healthy && observed.passed_checks.contains("app")) {
    guest.app_passing += kSilenceInterval;
  }
  if (is_silent(id, domain->second, guest)) guest.silent = before + kSilenceInterval;
}

bool SilenceChecker::is_silent(const VmId& id, const SimDomain& domain, const Guest& guest) const {
  const bool pings =
      guest.policy.guest_agent || (guest.policy.probes.empty() && guest.policy.default_check);
  if (pings && guest.agent_passing >= kTimeToRemember && !domain.agent_responds()) return true;
  const auto& broken = cluster_.env().broken_apps;
  const bool is_broken = broken.contains(id) && cluster_.now() < broken.at(id);
  return guest.app_passing >= kTimeToRemember &&
         (!domain.agent || domain.hung || domain.app_dead || is_broken);
}

}  // namespace clusterd::sim

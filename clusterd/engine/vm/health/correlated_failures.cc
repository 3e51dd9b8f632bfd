#include "clusterd/engine/vm/health/correlated_failures.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/health/qemu_hangs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/health.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

using Guests = HealthBlockers::Guests;

// A guest that waits for its storage fails its checks, and a restart would only hang as well.
HealthBlocker storage_blocker(const ClusterState& state, const VmState& vm, NodeId node,
                              ClusterTime now) {
  constexpr Duration kRecovery{30000};  // for the guest to catch up and pass its checks again
  if (const std::string* lost = lost_storage(state, vm, node)) {
    return {notice::vm_storage_lost(node_name(state, node), *lost)};
  }
  for (const auto& [name, change] : state.nodes.at(node).storage_changes) {
    if (!change.restored || now >= change.at + kRecovery || !uses_storage(state, vm, name))
      continue;
    return {notice::vm_storage_just_restored(name), change.at + kRecovery};
  }
  return {};
}

bool fail_together(const Guests& guests) {
  return guests.failing >= 2 && guests.failing * 2 > guests.evaluated;
}

// A crashed guest does not recover by itself, whatever the cause was, so it is never counted.
bool is_failing(const ObservedState& observed) {
  if (observed.state == DomainState::crashed) return false;
  return observed.health == Health::suspect || observed.health == Health::unhealthy;
}

bool several_guests_fail(const ClusterState& state) {
  std::size_t failing = 0;
  for (const auto& [id, vm] : state.vms.in(VmSet::failing)) {
    for (const auto& [host, observed] : vm.holders) {
      if (is_failing(observed) && ++failing >= 2) return true;
    }
  }
  return false;
}

// Returns true if the guest has started recently and its checks have no result yet.
bool is_booting(const ClusterState& state, const VmState& vm, const ObservedState& observed,
                ClusterTime now) {
  if (observed.at + kSerialRestartTimeout <= now) return false;
  if (observed.health != Health::none) return observed.health == Health::booting;
  return health_policy(state, vm) != nullptr;
}

void count_guest(Guests& guests, const ClusterState& state, const VmState& vm,
                 const ObservedState& observed, ClusterTime now) {
  const bool in_operation = vm.operation && now < vm.operation->since + kSerialRestartTimeout;
  if (in_operation || is_booting(state, vm, observed, now)) guests.restarting = true;
  if (observed.state == DomainState::crashed) return;
  switch (observed.health) {
    case Health::none:
    case Health::unchecked:
    case Health::agent_silent:
    case Health::boot_overdue:
    case Health::unproven:
    case Health::booting:
    case Health::unknown:
      return;
    case Health::healthy:
    case Health::degraded:
      break;
    case Health::suspect:
    case Health::unhealthy:
      ++guests.failing;
      break;
  }
  ++guests.evaluated;
}

// Returns true between the stop and the start of a restart.
bool awaits_restart(const VmState& vm, ClusterTime now) {
  return vm.holders.empty() && should_run(vm) && vm.last_host && !vm.failures.given_up &&
         now < vm.eligible_since + kSerialRestartTimeout;
}

Guests count_on_node(const ClusterState& state, const NodeBoot& host, ClusterTime now) {
  Guests guests;
  for (const auto& [id, vm] : state.vms) {
    const auto holder = vm.holders.find(host);
    if (holder != vm.holders.end()) count_guest(guests, state, vm, holder->second, now);
    if (awaits_restart(vm, now) && vm.last_host == host) guests.restarting = true;
  }
  return guests;
}

// Returns the VM's `requires` entries and its profile. The profile stands for undeclared shared
// dependencies, such as a database that all health endpoints query. The name "profile NAME" cannot
// collide with a `requires` entry, which contains no space.
std::set<std::string> groups_of(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return {};
  std::set<std::string> groups;
  const auto* required = effective_value(state.config, *declaration, &VmPolicy::requires_);
  if (required != nullptr) groups = *required;
  if (!declaration->profile.empty()) groups.insert("profile " + declaration->profile);
  return groups;
}

Guests count_in_group(const ClusterState& state, const std::string& name, ClusterTime now) {
  Guests guests;
  for (const auto& [id, vm] : state.vms) {
    if (!groups_of(state, vm).contains(name)) continue;
    if (const auto host = active_on(vm)) count_guest(guests, state, vm, vm.holders.at(*host), now);
    if (awaits_restart(vm, now)) guests.restarting = true;
  }
  return guests;
}

// Returns fail_together() for those of `vms` for which `observed` returns a report. It begins with
// the few that fail, and stops as soon as they are outnumbered.
template <class Vms, class Observed>
bool fail_together(const ClusterState& state, const Vms& vms, Observed observed) {
  Guests guests;
  const auto count = [&](const VmState& vm, bool failing) {
    const ObservedState* guest = observed(vm);
    if (guest == nullptr || is_failing(*guest) != failing) return;
    count_guest(guests, state, vm, *guest, state.time);
  };
  for (const auto& [id, vm] : state.vms.in(VmSet::failing)) count(vm, true);
  for (auto vm = vms.begin(); vm != vms.end() && fail_together(guests); ++vm) {
    count(vm->second, false);
  }
  return fail_together(guests);
}

// Returns true if a new correlated failure began.
bool update_failure(std::optional<CorrelatedFailure>& failure, bool together, ClusterTime now,
                    Moment moment) {
  const bool over = !failure || failure->last + kCorrelationGrace <= now;
  if (!together) {
    if (over) failure.reset();
    return false;
  }
  if (failure && (!over || moment == Moment::before_a_change)) {
    failure->last = now;
    return false;
  }
  failure = CorrelatedFailure{now, now};
  return true;
}

// Adds the effect of one correlated failure to `result`. The first reason takes precedence.
void add_blocker(HealthBlocker& result, const CorrelatedFailure& failure, const Guests& guests,
                 const std::string& scope, ClusterTime now) {
  if (result.reason) return;
  const bool ongoing = fail_together(guests);
  if (!ongoing && failure.last + kCorrelationGrace <= now) return;
  const ClusterTime limit = failure.since + kMaxCorrelationDelay;
  if (now < limit) {
    result.next = ongoing ? limit : std::min(limit, failure.last + kCorrelationGrace);
    result.reason =
        ongoing ? notice::correlated_failure_ongoing(guests.failing, guests.evaluated, scope)
                : notice::correlated_failure_recent(scope);
  } else if (guests.restarting) {
    result.reason = notice::correlated_failure_serial_restart(scope);
  } else {
    result.alone = true;
  }
}

}  // namespace

bool restarts_when_unhealthy(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  const HealthPolicy& policy = health_settings(state, vm);
  if (declaration == nullptr || policy.on_unhealthy == OnUnhealthy::alert) return false;
  return has_checks(policy) || is_qemu_hung(state, declaration->domain.uuid) ||
         std::ranges::any_of(vm.holders, [](const auto& holder) {
           return holder.second.state == DomainState::crashed;
         });
}

bool update_correlated_failures(ClusterState& state, const VmId& vm, const NodeBoot& host,
                                Moment moment) {
  auto& on_node = state.nodes.at(host.node).correlated_failure;
  if (state.correlated_failures.empty() && !on_node && !several_guests_fail(state)) return false;
  const ClusterTime now = state.time;
  const auto on_host = [&](const VmState& other) {
    const auto holder = other.holders.find(host);
    return holder == other.holders.end() ? nullptr : &holder->second;
  };
  bool began =
      update_failure(on_node, fail_together(state, state.vms.on(host.node), on_host), now, moment);
  for (const std::string& name : groups_of(state, state.vms.at(vm))) {
    const auto known = state.correlated_failures.find(name);
    std::optional<CorrelatedFailure> failure;
    if (known != state.correlated_failures.end()) failure = known->second;
    const auto in_group = [&](const VmState& other) {
      const auto active = active_on(other);
      return active && groups_of(state, other).contains(name) ? &other.holders.at(*active)
                                                              : nullptr;
    };
    if (update_failure(failure, fail_together(state, state.vms, in_group), now, moment))
      began = true;
    if (failure) {
      state.correlated_failures[name] = *failure;
    } else {
      state.correlated_failures.erase(name);
    }
  }
  return began;
}

HealthBlocker HealthBlockers::of(const VmId& vm, const NodeBoot& host) {
  // A VM is not stopped for a restart if it could not start again (R31).
  if (auto unsafe = disk_blocker(state_, vm, state_.vms.at(vm))) return {std::move(unsafe)};
  if (auto held = vm_storage().held_io(state_, state_.vms.at(vm), host.node)) {
    return {std::move(held)};
  }
  if (auto wait = storage_blocker(state_, state_.vms.at(vm), host.node, now_); wait.reason) {
    return wait;
  }
  if (state_.vms.at(vm).holders.at(host).state == DomainState::crashed) return {};
  if (is_qemu_hung(state_, vm)) {
    if (auto outside = qemu_hang_blocker(state_, vm, host)) return {std::move(outside)};
  }
  HealthBlocker result;
  if (const auto& failure = state_.nodes.at(host.node).correlated_failure) {
    const auto [guests, first] = nodes_.try_emplace(host);
    if (first) guests->second = count_on_node(state_, host, now_);
    add_blocker(result, *failure, guests->second, node_name(state_, host.node), now_);
  }
  for (const std::string& name : groups_of(state_, state_.vms.at(vm))) {
    const auto known = state_.correlated_failures.find(name);
    if (known == state_.correlated_failures.end()) continue;
    const auto [guests, first] = groups_.try_emplace(name);
    if (first) guests->second = count_in_group(state_, name, now_);
    add_blocker(result, known->second, guests->second, name, now_);
  }
  if (!result.reason && state_.nodes.at(host.node).maintenance) {
    return {notice::health_restart_in_maintenance(node_name(state_, host.node))};
  }
  return result;
}

}  // namespace clusterd

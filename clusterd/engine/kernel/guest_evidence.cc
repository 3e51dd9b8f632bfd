#include "clusterd/engine/kernel/guest_evidence.h"

#include <fmt/format.h>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/vm/health.h"

namespace clusterd {
namespace {

bool expects_undeclared_agent(const ClusterState& state, const VmState& vm) {
  return vm.guest.proven.agent && vm_declaration(state, vm) != nullptr &&
         health_settings(state, vm).default_check;
}

}  // namespace

Digest probe_digest(const HealthPolicy& policy, const Probe& probe) {
  std::string text =
      fmt::format("{} {} {}", static_cast<unsigned>(probe.kind), probe.port, probe.expect);
  const auto add = [&](const std::string& part) {
    text += fmt::format(" {}:{}", part.size(), part);
  };
  add(probe.name);
  add(probe.path);
  add(probe.body);
  add(probe.kind == ProbeKind::exec ? std::string() : policy.address);
  for (const std::string& word : probe.command) add(word);
  return digest_of(text);
}

MissingChecks missing_checks(const ClusterState& state, const VmState& vm) {
  const auto host = active_on(vm);
  const ObservedState* observed = host ? &vm.holders.at(*host) : nullptr;
  const auto has_passed = [&](const std::string& check) {
    return observed != nullptr && observed->passed_checks.contains(check);
  };
  const HealthPolicy* policy = health_policy(state, vm);
  const GuestProof& proven = vm.guest.proven;
  MissingChecks missing;
  const auto add = [&](const std::string& check, bool is_expected) {
    (is_expected ? missing.expected : missing.unproven).push_back(check);
  };
  if (policy != nullptr && policy->guest_agent) {
    if (!has_passed(kAgentCheck)) add(kAgentCheck, proven.agent || policy->guest_agent->required);
  } else {
    const bool rebooted = policy == nullptr && vm.guest.rebooted;
    const bool has_replied = observed != nullptr && observed->had_agent && !rebooted;
    if (!has_replied && expects_undeclared_agent(state, vm)) add(kAgentCheck, true);
  }
  if (policy == nullptr) return missing;
  for (const Probe& probe : policy->probes) {
    if (has_passed(probe.name)) continue;
    add(probe.name, probe.required || proven.probes.contains(probe_digest(*policy, probe)));
  }
  return missing;
}

GuestEvidence guest_evidence(const ClusterState& state, const VmState& vm) {
  if (health_policy(state, vm) == nullptr && !expects_undeclared_agent(state, vm)) {
    return GuestEvidence::unchecked;
  }
  const MissingChecks missing = missing_checks(state, vm);
  return missing.expected.empty() && missing.unproven.empty() ? GuestEvidence::answered
                                                              : GuestEvidence::awaited;
}

std::optional<ClusterTime> boot_deadline(const ClusterState& state, const VmState& vm) {
  const auto& boot = vm.guest.boot;
  if (!boot || !should_run(vm) || missing_checks(state, vm).expected.empty()) return std::nullopt;
  return boot->since + health_settings(state, vm).boot_grace;
}

// The count has no window, or a long `boot_grace` would let the restarts continue for good.
bool has_exhausted_restarts(const ClusterState& state, const VmState& vm) {
  const auto& boot = vm.guest.boot;
  if (!boot) return false;
  const auto policy = resolved(state, vm);
  if (!policy) return false;
  const RestartPolicy& limits = policy->restart;
  const bool in_place = policy->health.on_unhealthy == OnUnhealthy::restart && limits.attempts > 0;
  return boot->restarts >= (in_place ? limits.attempts : limits.relocations);
}

}  // namespace clusterd

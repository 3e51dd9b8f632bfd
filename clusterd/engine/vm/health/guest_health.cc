#include "clusterd/engine/vm/health/guest_health.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/notices/health.h"

namespace clusterd {
namespace {

struct Check {
  std::string name;  // as in GuestChecked
  std::uint32_t failure_threshold = 1;
  bool required = false;
  const Probe* probe = nullptr;  // nullptr for the guest agent

  [[nodiscard]] Notice label() const { return check_label(name); }
};

std::vector<Check> checks_of(const HealthPolicy& policy) {
  std::vector<Check> checks;
  checks.reserve(policy.probes.size() + 1);
  if (const auto& agent = policy.guest_agent) {
    checks.push_back({kAgentCheck, agent->failure_threshold, agent->required});
  }
  for (const Probe& probe : policy.probes) {
    checks.push_back({probe.name, probe.failure_threshold, probe.required, &probe});
  }
  return checks;
}

Notice failure_notice(const Check& check, const CheckState& state) {
  return notice::check_failed(check.label(), state.failures, state.detail);
}

// Returns the status until a new watch has its first result. An inherited `unhealthy` becomes
// `suspect`, so that a guest is restarted only for failures that this watch has observed.
HealthStatus provisional_status(const HealthStatus& inherited) {
  if (inherited.health == Health::none) return {Health::booting, notice::checks_just_started()};
  if (inherited.health == Health::unhealthy) return {Health::suspect, inherited.reason};
  return inherited;
}

// A kernel that panics at boot reboots each time before a check can reach its failure threshold,
// and reads its disks meanwhile. The loop counts only just after a reboot, when a restart
// interrupts nothing, because the next boot may be the last one of an update. Returns the end of
// that time, or nullopt if there is no loop.
std::optional<Instant> reboot_loop_end(const GuestWatch& watch) {
  constexpr std::uint32_t kMaxSilentBoots = 3;
  constexpr Duration kFirmwareTime{5000};
  const bool loops = watch.silent_boots > kMaxSilentBoots &&
                     watch.since - watch.silent_since >= watch.policy.boot_grace &&
                     passed_checks(watch).empty();
  if (!loops) return std::nullopt;
  const bool restarts = watch.policy.on_unhealthy != OnUnhealthy::alert;
  return watch.since + (restarts ? kFirmwareTime : watch.policy.boot_grace);
}

enum class BootPhase : std::uint8_t { looping, in_grace, late };

// Linux writes its dirty pages within 30 seconds, so a guest at work is never idle for a minute.
bool has_idle_disks(const GuestWatch& watch) {
  const Duration needed = std::clamp(watch.policy.boot_grace, Duration(10000), Duration(60000));
  return watch.disks.requests && watch.disks.last - watch.disks.first >= needed;
}

bool is_expected(const GuestWatch& watch, const Check& check) {
  if (check.required) return true;
  if (check.probe == nullptr) return watch.proven.agent;
  return watch.proven.probes.contains(probe_digest(watch.policy, *check.probe));
}

Health failure_level(const Check& check, const CheckState& state) {
  return state.failures >= check.failure_threshold ? Health::unhealthy : Health::suspect;
}

// For a check that has not passed since the guest booted. Returns Health::none if it is not
// expected either.
HealthStatus evaluate_missing(const GuestWatch& watch, const Check& check, const CheckState& state,
                              BootPhase phase) {
  if (phase != BootPhase::late) {
    if (phase == BootPhase::looping && is_expected(watch, check)) {
      return {Health::unhealthy, notice::check_reboot_loop(check.label())};
    }
    return {Health::booting, notice::check_not_yet_passed(check.label())};
  }
  if (state.lacks_agent) {
    return {Health::unknown, notice::check_not_run(check.label(), state.detail)};
  }
  if (!is_expected(watch, check)) {
    return {Health::none, notice::check_never_passed(check.label(), "")};
  }
  // The failures of an agent begin again with each sign of network activity.
  const bool is_stuck = state.failures >= check.failure_threshold && has_idle_disks(watch);
  return {is_stuck && !watch.restarts_exhausted ? Health::unhealthy : Health::booting,
          notice::check_never_passed(check.label(), state.detail)};
}

HealthStatus evaluate_check(const GuestWatch& watch, const Check& check, const CheckState& state,
                            BootPhase phase) {
  if (state.last == CheckOutcome::unknown) {
    return {Health::unknown, notice::check_not_run(check.label(), state.detail)};
  }
  if (!state.has_passed) return evaluate_missing(watch, check, state, phase);
  if (!state.last) return provisional_status(watch.inherited);
  if (state.last == CheckOutcome::busy) return {Health::degraded, notice::guest_agent_busy()};
  if (state.failures == 0) return {Health::healthy, std::nullopt};
  return {failure_level(check, state), failure_notice(check, state)};
}

// The status of a guest is that of its check with the highest severity.
int severity(Health health) {
  switch (health) {
    case Health::none:
    case Health::unchecked:
    case Health::agent_silent:
    case Health::boot_overdue:
    case Health::unproven:
      return 0;
    case Health::healthy:
      return 1;
    case Health::degraded:
      return 2;
    case Health::booting:
      return 3;
    case Health::unknown:
      return 4;
    case Health::suspect:
      return 5;
    case Health::unhealthy:
      return 6;
  }
  return 0;
}

CheckStatus check_status(const CheckState& state) {
  if (!state.last || state.last == CheckOutcome::unknown) return CheckStatus::unknown;
  return state.last == CheckOutcome::passed ? CheckStatus::passing : CheckStatus::failing;
}

// An agent also stops responding while its guest shuts down or reboots, so the failures below the
// threshold are not even a suspicion. After a reboot, the guest has its boot_grace. So does a
// guest that is still doing I/O: it has not panicked, and may be shutting down.
Health default_health(const GuestWatch& watch, const CheckState& state) {
  if (state.last == CheckOutcome::passed) return Health::healthy;
  const GuestAgentCheck& check = *watch.policy.guest_agent;
  const bool booting = watch.rebooted && !state.has_passed;
  const auto tolerated = booting || state.was_busy ? watch.policy.boot_grace / check.interval : 0;
  const bool is_silent = state.failures >= check.failure_threshold && state.failures > tolerated;
  return is_silent ? Health::agent_silent : Health::none;
}

}  // namespace

// Counting failures instead of time leaves out the periods without results, such as a freeze.
std::optional<HealthPolicy> default_policy(const HealthPolicy& declared) {
  if (!declared.default_check) return std::nullopt;
  const Duration silence = declared.default_alarm_after;
  GuestAgentCheck check;
  check.timeout = Duration(3000);  // a hung guest occupies a thread of libvirt for this long
  check.interval = std::clamp(silence / 2, Duration(1000), Duration(30000));
  const auto intervals = (silence + check.interval - Duration(1)) / check.interval;
  check.failure_threshold = static_cast<std::uint32_t>(intervals) + 1;
  HealthPolicy policy;
  policy.boot_grace = declared.boot_grace;
  policy.guest_agent = check;
  policy.on_unhealthy = OnUnhealthy::alert;
  return policy;
}

Duration tolerated_silence(const HealthPolicy& declared) {
  return std::max(declared.default_alarm_after, declared.boot_grace);
}

GuestDetails guest_details(const GuestWatch& watch, Generation generation) {
  GuestDetails details;
  for (const auto& [name, state] : watch.checks) {
    if (state.last) details.checks[name] = {check_status(state), state.detail};
    if (watch.is_default) {
      details.default_health = default_health(watch, state);
    } else if (state.has_passed && state.agent_silent > tolerated_silence(watch.policy)) {
      details.default_health = Health::agent_silent;
    }
  }
  if (details.checks.empty()) return {};
  details.generation = generation;
  const auto agent = details.checks.find(kAgentCheck);
  const bool silent = agent != details.checks.end() && agent->second.status == CheckStatus::failing;
  if (watch.addresses && !silent) details.addresses = *watch.addresses;
  return details;
}

bool is_same_check(const std::string& name, const HealthPolicy& one, const HealthPolicy& other) {
  if (name == kAgentCheck) return one.guest_agent && other.guest_agent;
  const auto find = [&](const HealthPolicy& policy) {
    return std::find_if(policy.probes.begin(), policy.probes.end(),
                        [&](const Probe& probe) { return probe.name == name; });
  };
  const auto here = find(one);
  const auto there = find(other);
  return here != one.probes.end() && there != other.probes.end() &&
         probe_digest(one, *here) == probe_digest(other, *there);
}

void record_check(GuestWatch& watch, const GuestChecked& result) {
  const auto checks = checks_of(watch.policy);
  const auto check = std::ranges::find(checks, result.check, &Check::name);
  if (check == checks.end()) return;
  CheckState& state = watch.checks[result.check];
  if (state.last == CheckOutcome::unknown) state.detail.clear();
  state.last = result.outcome;
  state.lacks_agent = result.lacks_agent;
  const bool fails = result.outcome == CheckOutcome::failed || result.outcome == CheckOutcome::busy;
  if (!fails || (check->probe != nullptr && !result.lacks_agent)) {
    state.agent_silent = {};
  } else {
    state.agent_silent +=
        check->probe ? check->probe->interval : watch.policy.guest_agent->interval;
  }
  switch (result.outcome) {
    case CheckOutcome::passed:
      state.was_busy = false;
      state.has_passed = true;
      state.failures = 0;
      state.detail.clear();
      break;
    case CheckOutcome::busy:
      state.was_busy = true;
      if (!state.has_passed) state.detail = result.detail;
      state.failures =
          watch.is_default || (check->required && !state.has_passed) ? state.failures + 1 : 0;
      break;
    case CheckOutcome::failed:
      state.detail = result.detail;
      ++state.failures;
      break;
    case CheckOutcome::unknown:
      state.detail = result.detail;
      state.failures = 0;
      break;
  }
}

void record_disks(GuestWatch& watch, const GuestDisksSampled& sample, Instant now) {
  DiskActivity& disks = watch.disks;
  if (std::exchange(disks.requests, sample.requests) != sample.requests) disks.first = now;
  disks.last = now;
}

void record_reboot(GuestWatch& watch, Instant now) {
  constexpr Duration kSameReboot{1000};  // one reboot causes several events
  const Duration uptime = now - watch.since;
  if (!passed_checks(watch).empty() || uptime >= watch.policy.boot_grace) {
    watch.silent_boots = 0;
    watch.since = now;
  } else if (uptime >= kSameReboot) {
    if (watch.silent_boots++ == 0) watch.silent_since = watch.since;
    watch.since = now;
  }
  watch.disks = {};
  watch.rebooted = true;
  watch.checks.clear();
  watch.addresses.reset();
  if (watch.repair == RepairAttempt::running)
    watch.repair = RepairAttempt::tried;  // the reboot ended it
}

std::vector<Notice> failing_checks(const GuestWatch& watch) {
  std::vector<Notice> failing;
  for (const Check& check : checks_of(watch.policy)) {
    const auto found = watch.checks.find(check.name);
    if (found == watch.checks.end() || found->second.failures == 0) continue;
    failing.push_back(failure_notice(check, found->second));
  }
  return failing;
}

std::set<std::string> passed_checks(const GuestWatch& watch) {
  std::set<std::string> names;
  for (const auto& [name, state] : watch.checks) {
    if (state.has_passed) names.insert(name);
  }
  return names;
}

GuestProof current_proof(const GuestWatch& watch) {
  GuestProof proof;
  for (const Check& check : checks_of(watch.policy)) {
    const auto found = watch.checks.find(check.name);
    if (found == watch.checks.end() || found->second.last != CheckOutcome::passed) continue;
    if (check.probe == nullptr) {
      proof.agent = true;
    } else {
      proof.probes.insert(probe_digest(watch.policy, *check.probe));
    }
  }
  return proof;
}

Notice check_label(const std::string& name) {
  return name == kAgentCheck ? notice::check_guest_agent() : notice::check_probe(name);
}

HealthEvaluation evaluate_health(const GuestWatch& watch, Instant now) {
  const Instant grace_end = watch.since + watch.policy.boot_grace;
  const auto loop_end = reboot_loop_end(watch);
  const bool loops = loop_end && now < *loop_end;
  const BootPhase phase = loops             ? BootPhase::looping
                          : now < grace_end ? BootPhase::in_grace
                                            : BootPhase::late;
  HealthEvaluation evaluation;
  HealthStatus& worst = evaluation.status;
  std::optional<Notice> never_passed;
  const CheckState no_results;
  for (const Check& check : checks_of(watch.policy)) {
    const auto found = watch.checks.find(check.name);
    const CheckState& state = found == watch.checks.end() ? no_results : found->second;
    if (!state.has_passed && phase != BootPhase::late)
      evaluation.next = loops ? *loop_end : grace_end;
    HealthStatus status = evaluate_check(watch, check, state, phase);
    if (status.health == Health::none) {
      never_passed = std::move(status.reason);
    } else if (severity(status.health) > severity(worst.health)) {
      worst = std::move(status);
    }
  }
  if (!worst.reason) worst.reason = std::move(never_passed);
  return evaluation;
}

}  // namespace clusterd

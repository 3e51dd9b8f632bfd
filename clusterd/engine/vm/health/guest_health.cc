#include "clusterd/engine/vm/health/guest_health.h"

#include <algorithm>
#include <vector>

#include "clusterd/notices/health.h"

namespace clusterd {
namespace {

struct Check {
  std::string name;  // as in GuestChecked
  std::uint32_t failure_threshold = 1;
  bool required = false;

  [[nodiscard]] Notice label() const {
    return name == kAgentCheck ? notice::check_guest_agent() : notice::check_probe(name);
  }
};

std::vector<Check> checks_of(const HealthPolicy& policy) {
  std::vector<Check> checks;
  checks.reserve(policy.probes.size() + 1);
  if (const auto& agent = policy.guest_agent) {
    checks.push_back({kAgentCheck, agent->failure_threshold, agent->required});
  }
  for (const Probe& probe : policy.probes) {
    checks.push_back({probe.name, probe.failure_threshold, probe.required});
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

// A kernel that panics at boot reboots each time before a check can reach its failure threshold.
bool is_in_reboot_loop(const GuestWatch& watch) {
  constexpr std::uint32_t kMaxSilentBoots = 3;
  return watch.silent_boots > kMaxSilentBoots;
}

// Returns Health::none for a check that has never passed and is not required.
HealthStatus evaluate_check(const GuestWatch& watch, const Check& check, const CheckState& state,
                            bool booting) {
  if (state.last == CheckOutcome::unknown) {
    return {Health::unknown, notice::check_not_run(check.label(), state.detail)};
  }
  const Health failing =
      state.failures >= check.failure_threshold ? Health::unhealthy : Health::suspect;
  if (!state.has_passed) {
    if (booting) return {Health::booting, notice::check_not_yet_passed(check.label())};
    if (!check.required) return {Health::none, notice::check_never_passed(check.label(), "")};
    if (is_in_reboot_loop(watch)) {
      return {Health::unhealthy, notice::check_reboot_loop(check.label())};
    }
    return {failing, notice::check_never_passed(check.label(), state.detail)};
  }
  if (!state.last) return provisional_status(watch.inherited);
  if (state.last == CheckOutcome::busy) return {Health::degraded, notice::guest_agent_busy()};
  if (state.failures == 0) return {Health::healthy, std::nullopt};
  return {failing, failure_notice(check, state)};
}

// The status of a guest is that of its check with the highest severity.
int severity(Health health) {
  switch (health) {
    case Health::none:
    case Health::unchecked:
    case Health::agent_silent:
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
// threshold are not even a suspicion. After a reboot, the guest also has its boot_grace. So does a
// guest that is still doing I/O: it has not panicked, and may be shutting down.
Health default_health(const GuestWatch& watch, const CheckState& state) {
  if (state.last == CheckOutcome::passed) return Health::healthy;
  const GuestAgentCheck& check = *watch.policy.guest_agent;
  const bool booting = watch.rebooted && !state.has_passed;
  const auto tolerated = booting || state.was_busy ? watch.policy.boot_grace / check.interval : 0;
  return state.failures >= check.failure_threshold + tolerated ? Health::agent_silent
                                                               : Health::none;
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

GuestDetails guest_details(const GuestWatch& watch, Generation generation) {
  GuestDetails details;
  for (const auto& [name, state] : watch.checks) {
    if (state.last) details.checks[name] = {check_status(state), state.detail};
    if (watch.is_default) details.default_health = default_health(watch, state);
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
  return here != one.probes.end() && there != other.probes.end() && *here == *there &&
         one.address == other.address;
}

void record_check(GuestWatch& watch, const GuestChecked& result) {
  const auto checks = checks_of(watch.policy);
  const bool known = std::any_of(checks.begin(), checks.end(),
                                 [&](const Check& check) { return check.name == result.check; });
  if (!known) return;
  CheckState& state = watch.checks[result.check];
  if (state.last == CheckOutcome::unknown) state.detail.clear();
  state.last = result.outcome;
  switch (result.outcome) {
    case CheckOutcome::passed:
      state.was_busy = false;
      state.has_passed = true;
      state.failures = 0;
      state.detail.clear();
      break;
    case CheckOutcome::busy:
      state.was_busy = true;
      state.failures = state.has_passed && !watch.is_default ? 0 : state.failures + 1;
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

void record_reboot(GuestWatch& watch, Instant now) {
  watch.silent_boots = passed_checks(watch).empty() ? watch.silent_boots + 1 : 0;
  if (!is_in_reboot_loop(watch)) watch.since = now;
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

HealthEvaluation evaluate_health(const GuestWatch& watch, Instant now) {
  const Instant grace_end = watch.since + watch.policy.boot_grace;
  const bool booting = now < grace_end;
  HealthEvaluation evaluation;
  HealthStatus& worst = evaluation.status;
  std::optional<Notice> never_passed;
  const CheckState no_results;
  for (const Check& check : checks_of(watch.policy)) {
    const auto found = watch.checks.find(check.name);
    const CheckState& state = found == watch.checks.end() ? no_results : found->second;
    if (!state.has_passed && booting) evaluation.next = grace_end;
    HealthStatus status = evaluate_check(watch, check, state, booting);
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

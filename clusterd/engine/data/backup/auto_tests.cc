#include "clusterd/engine/data/backup/auto_tests.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"

namespace clusterd {
namespace {

constexpr const char* kBootCheck = "guest boot";  // not a valid probe name
constexpr Duration kMinReadTime = std::chrono::seconds(10);

// Returns a day for the default interval.
Duration short_part_of(Duration interval) {
  return interval / 30;
}

bool has_failed_copy(const VmBackups& record) {
  return record.test.failure && record.test.failure->result.error == BackupError::test_failed;
}

// A point from before the agent was installed cannot answer.
bool point_has_agent(const VmState& vm, const VmBackups& record) {
  return vm.guest.proven.agent && record.had_agent;
}

// Returns the checks that have passed in the last copy. A test without a copy lists them as not
// run.
std::set<std::string> passed_in_copy(const VmBackups& record) {
  std::set<std::string> names;
  if (!record.test.success) return names;
  const std::vector<TestedCheck>& checks = record.test.success->result.checks;
  const bool had_no_copy = std::ranges::count(checks, kBootCheck, &TestedCheck::name) != 0;
  for (const TestedCheck& check : checks) {
    if (had_no_copy || check.outcome == TestOutcome::passed) names.insert(check.name);
  }
  names.erase(kBootCheck);
  return names;
}

// A probe may need other machines, so it counts only once it has passed in a copy. The agent needs
// none, but may be on a disk that the point lacks.
std::set<std::string> required_checks(const VmState& vm, const VmBackups& record) {
  std::set<std::string> required = passed_in_copy(record);
  if (record.test.failure) {
    for (const TestedCheck& check : record.test.failure->result.checks) {
      if (check.outcome == TestOutcome::failed) required.insert(check.name);
    }
  }
  const auto is_stored = [](const PointDisk& disk) { return disk.state == PointDiskState::stored; };
  const auto& point = record.backup.success;
  if (point_has_agent(vm, record) && point && std::ranges::all_of(point->result.disks, is_stored)) {
    required.insert(kAgentCheck);
  }
  return required;
}

bool fails_required_check(const BackupResult& result, const std::set<std::string>& required) {
  // A copy that has stopped has no results.
  if (result.checks.empty()) return !required.empty();
  return std::ranges::any_of(result.checks, [&](const TestedCheck& check) {
    return check.outcome == TestOutcome::failed && required.contains(check.name);
  });
}

}  // namespace

Duration auto_test_interval(const ClusterState& state, const BackupPolicy& policy) {
  const bool applies = state.feature_level >= kAutoTestLevel && policy.test_every == Duration(0);
  return applies ? policy.auto_test_every : Duration(0);
}

std::optional<ClusterTime> auto_test_due(const ClusterState& state, const VmId& vm,
                                         const BackupPolicy& policy) {
  const Duration interval = auto_test_interval(state, policy);
  const auto found = state.backups.vms.find(vm);
  if (interval == Duration(0) || found == state.backups.vms.end()) return std::nullopt;
  const VmBackups& record = found->second;
  if (!record.auto_tests_since || !record.backup.success) return std::nullopt;
  if (is_away(state, vm) || is_canary(state, vm)) return std::nullopt;
  // The guest of a new VM may still be in the middle of its installation.
  ClusterTime from = std::max(*record.auto_tests_since, record.arrived.value_or(ClusterTime{})) +
                     short_part_of(interval);
  if (record.test.success) from = std::max(from, record.test.success->ended + interval / 2);
  const auto length = static_cast<std::uint64_t>(interval.count());
  const std::uint64_t moment = digest_of(vm.str()).value % length;
  const std::uint64_t passed = static_cast<std::uint64_t>(from.ms) % length;
  return from + Duration(static_cast<Duration::rep>((moment + length - passed) % length));
}

std::optional<HealthPolicy> auto_test_checks(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  const auto record = state.backups.vms.find(id);
  const HealthPolicy declared = resolved(state, vm)->health;
  HealthPolicy health = declared;
  std::erase_if(health.probes, [&](const Probe& probe) {
    return probe.kind == ProbeKind::script ||
           !vm.guest.proven.probes.contains(probe_digest(declared, probe));
  });
  health.guest_agent.reset();
  if (record != state.backups.vms.end() && point_has_agent(vm, record->second)) {
    health.guest_agent = declared.guest_agent.value_or(GuestAgentCheck{});
  }
  if (!health.guest_agent && health.probes.empty()) return std::nullopt;
  return health;
}

Duration auto_test_read_time(const ClusterState& state, const BackupPolicy& policy) {
  const auto sharing = std::ranges::count_if(state.backups.vms, [&](const auto& vm) {
    const auto& point = vm.second.backup.success;
    return point && point->task.repository == policy.repository;
  });
  // The policy may have been removed since the test was planned.
  const auto repository = state.config.repositories.find(policy.repository);
  if (repository == state.config.repositories.end()) return kMinReadTime;
  const std::uint32_t slots = auto_test_slots(repository->second);
  // The rest of the time is for the boots, and for the hours in which no test can begin.
  const Duration share = policy.auto_test_every * slots / std::max<std::ptrdiff_t>(sharing, 1) / 8;
  return std::min(policy.test_timeout, std::max(share, kMinReadTime));
}

std::optional<ClusterTime> copy_awaited_until(const ClusterState& state, const VmId& vm) {
  const BackupPolicy& policy = *backup_policy(state, vm);
  const auto due = auto_test_due(state, vm, policy);
  if (!due || has_failed_copy(state.backups.vms.at(vm))) return std::nullopt;
  return *due + short_part_of(policy.auto_test_every);
}

BackupResult evaluate_auto_test(const ClusterState& state, const BackupTask& task,
                                BackupResult result) {
  const auto found = state.backups.vms.find(*task.vm);
  if (found == state.backups.vms.end() || !result.read_back) return result;
  const VmBackups& record = found->second;
  const auto skip_boot = [&](const DisplayText& why) {
    result.checks = {{kBootCheck, TestOutcome::not_run, why}};
    for (const std::string& name : passed_in_copy(record)) result.checks.push_back({name});
  };
  if (task.without_copy) {
    if (auto_test_checks(state, *task.vm)) skip_boot(std::string("no node could run a copy"));
    return result;
  }
  const bool is_excused =
      result.error == BackupError::test_failed
          ? !fails_required_check(result, required_checks(state.vms.at(*task.vm), record))
          : result.error == BackupError::other && !has_failed_copy(record);
  if (!is_excused) return result;
  if (result.checks.empty()) skip_boot(result.detail);
  for (TestedCheck& check : result.checks) {
    if (check.outcome == TestOutcome::failed) check.outcome = TestOutcome::not_run;
  }
  result.error.reset();
  result.detail = {};
  return result;
}

bool is_inconclusive(const BackupOutcome& failure) {
  const auto& error = failure.result.error;
  return failure.task.automatic && error != BackupError::test_failed &&
         error != BackupError::repository_damaged;
}

}  // namespace clusterd

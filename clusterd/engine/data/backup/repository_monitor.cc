#include "clusterd/engine/data/backup/repository_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/queries.h"

namespace clusterd {
namespace {

constexpr std::ptrdiff_t kParallelRepositoryChecks = 4;  // restic takes about 60 MiB for each
// A check that hangs on a dead mount may leave a process that cannot be killed.
constexpr Duration kPauseAfterHang = std::chrono::minutes(5);

bool denies_access(BackupError error) {
  using enum BackupError;
  return error == repository_unreachable || error == repository_missing ||
         error == wrong_password || error == secret_unreadable;
}

// Each change of a result is a log entry, so the space is reported in steps of 1 % of the total,
// and an error keeps its first explanation.
void keep_minor_changes(RepositoryCheck& check, const RepositoryCheck& last) {
  if (check.error == last.error) check.detail = last.detail;
  const auto is_near = [&](std::uint64_t a, std::uint64_t b) {
    return std::max(a, b) - std::min(a, b) < check.total_bytes / 100;
  };
  if (is_near(check.free_bytes, last.free_bytes) && is_near(check.total_bytes, last.total_bytes)) {
    check.free_bytes = last.free_bytes;
    check.total_bytes = last.total_bytes;
  }
}

// All nodes together check a repository about once a second at most.
Duration check_interval(const ClusterState& state) {
  constexpr std::size_t kNodesPerInterval = 32;
  const std::size_t intervals = (state.nodes.size() + kNodesPerInterval - 1) / kNodesPerInterval;
  return kResourceCheckInterval * static_cast<Duration::rep>(intervals);
}

std::optional<VmId> first_protected(const ClusterState& state, const std::set<VmId>& vms,
                                    const std::string& repository) {
  for (const VmId& vm : vms) {
    const BackupPolicy* policy = backup_policy(state, vm);
    if (policy == nullptr) continue;
    if (policy->repository == repository || copy_target(state.config, *policy) == repository) {
      return vm;
    }
  }
  return std::nullopt;
}

}  // namespace

void RepositoryMonitor::on(StepContext& context, const RepositoryChecked& event,
                           const ReadinessMonitor& readiness) {
  const auto found = watched_.find(event.name);
  if (found == watched_.end()) return;
  Watched& watched = found->second;
  watched.running = false;
  // The declaration may have changed while the check was running.
  if (watched.urgent && !watched.result) return;
  RepositoryCheck check = event.check;
  const bool was_opened = std::exchange(watched.inputs, event.inputs) != event.inputs;
  if (watched.result) {
    if (!was_opened && !check.error) check.error = watched.result->error;
    keep_minor_changes(check, *watched.result);
  }
  check.shares_with =
      first_protected(context.state(), readiness.vms_on(event.file_systems), event.name);
  const bool hangs = check.error == BackupError::timed_out;
  const Duration interval = check_interval(context.state());
  watched.due = context.now() + (hangs ? std::max(kPauseAfterHang, interval) : interval);
  watched.result = std::move(check);
}

void RepositoryMonitor::on(StepContext& context, const BackupJobEnded& event) {
  const auto& jobs = context.state().backups.jobs;
  const auto job = jobs.find(event.job);
  if (job == jobs.end()) return;
  const auto& error = event.result.error;
  for (auto& [name, watched] : watched_) {
    if (!watched.result || !uses_repository(job->second.task, name)) continue;
    if (watched.result->error ? !error : error && denies_access(*error)) watched.urgent = true;
  }
}

void RepositoryMonitor::reconcile(StepContext& context) {
  const ClusterState& state = context.state();
  if (!context.synced() || context.stopping()) return;
  if (watched_.empty() && state.config.repositories.empty()) return;
  follow_declarations(state, context.self().node);
  begin_checks(context);
  report(context);
}

void RepositoryMonitor::follow_declarations(const ClusterState& state, NodeId self) {
  const decltype(state.config.repositories) none;
  const auto& declared = is_quorum_node(state, self) ? none : state.config.repositories;
  std::erase_if(watched_, [&](const auto& one) {
    return !declared.contains(one.first) && !one.second.running;
  });
  const std::uint32_t requested = state.nodes.at(self).checks.requested;
  const bool check_all = std::exchange(requested_, requested) != requested;
  for (const auto& [name, declaration] : declared) {
    Watched& watched = watched_[name];
    if (watched.declaration != declaration) {
      watched = {.declaration = declaration, .running = watched.running};
    }
    if (check_all) watched.urgent = true;
  }
}

void RepositoryMonitor::begin_checks(StepContext& context) {
  auto running =
      std::ranges::count_if(watched_, [](const auto& one) { return one.second.running; });
  for (auto& [name, watched] : watched_) {
    if (watched.running || running >= kParallelRepositoryChecks) continue;
    if (!watched.urgent && context.now() < watched.due) {
      context.wake_at(watched.due);
      continue;
    }
    if (std::exchange(watched.urgent, false) || context.now() >= watched.open_due) {
      watched.inputs = {};
      watched.open_due = context.now() + kRepositoryOpenInterval;
    }
    watched.running = true;
    ++running;
    context.emit(CheckRepository{name, watched.declaration, watched.inputs});
  }
}

void RepositoryMonitor::report(StepContext& context) const {
  const ClusterState& state = context.state();
  const NodeId self = context.self().node;
  const std::uint32_t completed = state.nodes.at(self).checks.repositories_completed;
  ReportRepositories entry{{}, requested_};
  for (const auto& [name, watched] : watched_) {
    const auto record = state.backups.repositories.find(name);
    if (record == state.backups.repositories.end()) continue;
    if (watched.urgent || watched.running) entry.completed = completed;
    if (!watched.result) continue;
    const auto reported = record->second.nodes.find(self);
    if (reported == record->second.nodes.end() || reported->second != *watched.result) {
      entry.repositories.emplace(name, *watched.result);
    }
  }
  if (!entry.repositories.empty() || entry.completed != completed)
    context.propose(std::move(entry));
}

}  // namespace clusterd

#include "clusterd/engine/data/backup/plan_backups.h"

#include <algorithm>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/backup/schedule.h"
#include "clusterd/engine/data/backup/slots.h"
#include "clusterd/engine/data/restore/restore_job.h"
#include "clusterd/engine/data/test_copies/test_memory.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/eligible_nodes.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/snapshots.h"

namespace clusterd {
namespace {

// How long a scheduled backup waits for a VM that is about to start, or for its guest agent.
constexpr Duration kGuestSettleTime{60000};

// A scheduled prune or check first waits for its repository to become idle. Draining the repository
// at once would keep all backups waiting behind the longest running one.
ClusterTime turn_of(const ScheduledJob& job) {
  if (!is_exclusive(job.task.kind)) return job.due;
  return job.due + std::min<Duration>(job.interval / 4, std::chrono::hours(2));
}

bool boots_copy(const BackupTask& task) {
  return task.kind == BackupJobKind::test && !task.without_copy;
}

class BackupPlanner {
 public:
  BackupPlanner(const ClusterState& state, ClusterTime now)
      : state_(state), now_(now), slots_(state) {
    for (const auto& [node, member] : state.view.members()) {
      const NodeBoot host{node, member.boot};
      if (can_take_jobs(state, host) && !node_exclusion(state, node, now)) hosts_.push_back(host);
    }
  }

  BackupPlan run() && {
    plan_restores();
    for (const auto& [id, job] : state_.backups.jobs) {
      if (job.run || awaits_start(id, job.task)) continue;
      if (auto reason = try_begin(id, job.task, true)) plan_.waiting.emplace(id, *reason);
    }
    // The nodes of a cluster that is shut down are about to be powered off.
    if (!state_.shut_down) plan_scheduled();
    return std::move(plan_);
  }

 private:
  void plan_restores() {
    for (const auto& [vm, restored] : state_.vms.in(VmSet::restoring)) {
      const VmRestore& restore = *restored.disks.restore;
      if (!restore.waiting) continue;
      if (restore.next_try > now_) keep_earliest(plan_.next, restore.next_try);
      const BackupTask task{
          BackupJobKind::restore, vm, restore.order.repository, {}, restore.order.point};
      if (task_problem(state_, task) || task_blocker(state_, task)) continue;
      const auto host = restore_executor(state_, vm, now_);
      if (host && !slots_.repository_blocker(task) && slots_.has_room(task, host->node)) {
        begin(std::nullopt, task, *host);
      }
    }
  }

  void plan_scheduled() {
    std::vector<ScheduledJob> due;
    for (ScheduledJob& job : scheduled_jobs(state_)) {
      const ClusterTime earliest = std::max(job.earliest(now_), settled_at(job.task));
      if (earliest > now_) {
        keep_earliest(plan_.next, earliest);
      } else if (!has_open_job(job.task)) {
        due.push_back(std::move(job));
      }
    }
    std::stable_sort(due.begin(), due.end(), [](const auto& a, const auto& b) {
      return std::pair(a.task.automatic, turn_of(a)) < std::pair(b.task.automatic, turn_of(b));
    });
    for (ScheduledJob& job : due) {
      auto reason = job.task.automatic ? try_auto_test(job.task)
                                       : try_begin(std::nullopt, job.task, turn_of(job) <= now_);
      if (reason) plan_.delayed.emplace_back(std::move(job.task), std::move(*reason));
    }
  }

  // Like try_begin(). An automatic test takes only what is left, and keeps no room for itself.
  std::optional<Notice> try_auto_test(BackupTask task) {
    if (auto full = slots_.repository_blocker(task)) return full;
    if (auto blocker = task_blocker(state_, task)) return blocker;
    if (planned_.contains({task.kind, *task.vm})) {
      return notice::backup_vm_busy(subject_of(state_, task));
    }
    const auto has_room = [&](const NodeBoot& host) { return slots_.has_room(task, host.node); };
    if (std::ranges::none_of(hosts_, has_room)) return notice::backup_no_node();
    task.without_copy = !auto_test_checks(state_, *task.vm);
    std::vector<NodeBoot> hosts = hosts_for(task);
    if (const auto limit = copy_awaited_until(state_, *task.vm); limit && hosts.empty()) {
      if (now_ < *limit) {
        keep_earliest(plan_.next, *limit);
      } else {
        task.without_copy = true;
        hosts = hosts_for(task);
      }
    }
    const auto free = std::ranges::find_if(hosts, has_room);
    if (free == hosts.end()) return notice::backup_no_node();
    begin(std::nullopt, task, *free);
    return std::nullopt;
  }

  // A snapshot of a VM that is about to start would delay that start, which may be a failover.
  bool awaits_start(const OpId& id, const BackupTask& task) {
    if (!is_snapshot_job(task.kind)) return false;
    const VmState& vm = state_.vms.at(*task.vm);
    const ClusterTime limit = vm.eligible_since + kGuestSettleTime;
    if (!vm.holders.empty() || !should_run(vm) || vm.guest_off || now_ >= limit) return false;
    keep_earliest(plan_.next, limit);
    plan_.waiting.emplace(id, notice::snapshot_vm_starting(vm.name));
    return true;
  }

  bool has_open_job(const BackupTask& task) const {
    const auto& jobs = state_.backups.jobs;
    return std::any_of(jobs.begin(), jobs.end(), [&](const auto& open) {
      const BackupTask& other = open.second.task;
      return other.kind == task.kind && other.vm == task.vm && other.repository == task.repository;
    });
  }

  // A backup of a VM that is about to start would be preempted, and one of a booting guest would
  // not be quiesced.
  ClusterTime settled_at(const BackupTask& task) const {
    if (task.kind != BackupJobKind::backup) return {};
    const VmState& vm = state_.vms.at(*task.vm);
    if (vm.holders.empty()) {
      return should_run(vm) ? vm.eligible_since + kGuestSettleTime : ClusterTime{};
    }
    const ObservedState& observed = vm.holders.begin()->second;
    if (observed.agent || backup_policy(state_, *task.vm)->quiesce == Quiesce::never) return {};
    // The limit keeps a guest whose health changes often from postponing its backups forever.
    return std::min(observed.at, vm.eligible_since + 5 * kGuestSettleTime) + kGuestSettleTime;
  }

  // Returns why the job does not begin. If it `has_turn`, later jobs do not overtake it.
  std::optional<Notice> try_begin(std::optional<OpId> queued, const BackupTask& task,
                                  bool has_turn) {
    const bool exclusive = is_exclusive(task.kind);
    auto full = slots_.repository_blocker(task);
    if (full && !exclusive) return full;
    if (auto blocker = task_blocker(state_, task)) return blocker;
    if (task.vm && planned_.contains({task.kind, *task.vm})) {
      return notice::backup_vm_busy(subject_of(state_, task));
    }
    const std::vector<NodeBoot> hosts = hosts_for(task);
    // The details are too costly for the scheduled tests of thousands of VMs.
    if (hosts.empty() && queued && task.kind == BackupJobKind::test) return why_no_test_host(task);
    if (hosts.empty()) return why_no_host(task);
    const auto free = std::find_if(hosts.begin(), hosts.end(), [&](const NodeBoot& host) {
      return slots_.has_room(task, host.node);
    });
    if (!full && free != hosts.end()) {
      begin(queued, task, *free);
      return std::nullopt;
    }
    if (exclusive && has_turn) slots_.drain(task.repository);
    if (full) return full;
    if (!exclusive) slots_.keep_for(hosts.front().node, task);
    if (has_turn && !slots_.has_memory(task, hosts.front().node)) {
      slots_.keep_memory(hosts.front().node);
    }
    return notice::backup_node_busy(node_name(state_, hosts.front().node));
  }

  void begin(std::optional<OpId> queued, const BackupTask& task, const NodeBoot& host) {
    slots_.take(task, host.node);
    Generation generation;
    if (task.vm && task.kind != BackupJobKind::delete_point) {
      const VmState& vm = state_.vms.at(*task.vm);
      planned_.emplace(task.kind, *task.vm);
      generation = vm.generation;
      if (boots_copy(task)) test_memory(host.node) -= vm.size.memory;
    }
    plan_.intents.push_back({queued, task, host, generation});
  }

  // Returns the nodes that can run the job, the best one first.
  std::vector<NodeBoot> hosts_for(const BackupTask& task) {
    const bool captures = task.kind == BackupJobKind::backup || is_snapshot_job(task.kind);
    std::vector<NodeBoot> hosts = hosts_;
    std::optional<NodeId> preferred;
    std::map<NodeId, Fitness> results;
    if (captures || boots_copy(task)) {
      const VmState& vm = state_.vms.at(*task.vm);
      if (captures && !vm.holders.empty()) {
        const NodeBoot& holder = vm.holders.begin()->first;
        return can_take_jobs(state_, holder) ? std::vector{holder} : std::vector<NodeBoot>();
      }
      std::erase_if(hosts, [&](const NodeBoot& host) {
        if (captures) return false;
        const std::uint64_t margin = task.automatic ? auto_margin(host.node) : 0;
        return saturating_sub(test_memory(host.node), margin) < vm.size.memory;
      });
      const PlacementVm checked(state_, vm);
      const NodePurpose purpose = captures ? NodePurpose::read : NodePurpose::test;
      for (const NodeBoot& host : hosts) {
        results[host.node] = fitness(checked, {state_, host.node, now_}, purpose, Detail::omit);
      }
      std::erase_if(hosts,
                    [&](const NodeBoot& host) { return results[host.node].fit == Fit::excluded; });
      if (captures && vm.last_host) preferred = vm.last_host->node;
    } else {
      for (const NodeBoot& host : hosts) {
        results[host.node] =
            fitness_without_vm(state_, host.node, now_, NodePurpose::repository, Detail::omit);
      }
    }
    // If all nodes fail the check, the job still runs, and so reports the cause.
    const auto is_unusable = [&](const NodeBoot& host) {
      return state_.backups.is_unusable(task.repository, host.node) ||
             state_.backups.is_unusable(task.copy_to, host.node);
    };
    if (!std::ranges::all_of(hosts, is_unusable)) std::erase_if(hosts, is_unusable);
    // A failure may be the node's own, such as a missing password file.
    const BackupSeries* series = series_of(state_, task);
    const auto failed = series && series->failure ? series->failure->node : std::nullopt;
    // A job waits for a slot on a sound node instead of taking a free one on a worse node.
    Fit best = Fit::excluded;
    for (const NodeBoot& host : hosts) {
      if (host.node != failed) best = std::min(best, results[host.node].fit);
    }
    std::erase_if(hosts, [&](const NodeBoot& host) { return results[host.node].fit > best; });
    const auto rank = [&](const NodeBoot& host) {
      const Fitness& result = results[host.node];
      return std::tuple(result.fit == Fit::last_resort, host.node == failed, result.rank,
                        host.node != preferred, host.node);
    };
    std::sort(hosts.begin(), hosts.end(),
              [&](const NodeBoot& a, const NodeBoot& b) { return rank(a) < rank(b); });
    return hosts;
  }

  Notice why_no_host(const BackupTask& task) const {
    const bool captures = task.kind == BackupJobKind::backup || is_snapshot_job(task.kind);
    if (captures && state_.vms.at(*task.vm).holders.empty()) {
      if (auto blocker = disk_copy_blocker(state_, state_.vms.at(*task.vm))) return *blocker;
    }
    return notice::backup_no_node();
  }

  Notice why_no_test_host(const BackupTask& task) {
    const VmState& vm = state_.vms.at(*task.vm);
    const PlacementVm checked(state_, vm);
    std::vector<EligibleNodes::Excluded> excluded;
    for (const auto& [node, record] : state_.nodes) {
      auto reason =
          fitness(checked, {state_, node, now_}, NodePurpose::test, Detail::full, Fit::last_resort)
              .reason;
      if (!reason) {
        reason = room_exclusion(node, {.memory = test_memory(node)}, {.memory = vm.size.memory},
                                Detail::full);
      }
      if (reason) excluded.push_back({node_name(state_, node), describe(*reason)});
    }
    if (excluded.empty()) return notice::backup_no_node();
    return notice::placement_no_node(notice::node_exclusion_list(merge_reasons(excluded)));
  }

  // Returns the memory that the running and the planned tests leave on the node.
  std::uint64_t& test_memory(NodeId node) {
    if (!test_memory_.contains(node)) test_memory_[node] = memory_for_new_copies(state_, node);
    return test_memory_[node];
  }

  std::uint64_t auto_margin(NodeId node) {
    if (!auto_margins_.contains(node)) auto_margins_[node] = margin_of_auto_copy(state_, node);
    return auto_margins_[node];
  }

  const ClusterState& state_;
  const ClusterTime now_;
  Slots slots_;
  std::vector<NodeBoot> hosts_;  // that accept jobs which could also run elsewhere
  std::set<std::pair<BackupJobKind, VmId>> planned_;
  std::map<NodeId, std::uint64_t> test_memory_;
  std::map<NodeId, std::uint64_t> auto_margins_;
  BackupPlan plan_;
};

}  // namespace

BackupPlan plan_backups(const ClusterState& state, ClusterTime now) {
  if (state.config.repositories.empty() && state.backups.snapshots.empty()) return {};
  return BackupPlanner(state, now).run();
}

std::optional<Notice> why_waiting(const ClusterState& state, const OpId& job) {
  const BackupPlan plan = plan_backups(state, state.time);
  const auto reason = plan.waiting.find(job);
  return reason == plan.waiting.end() ? std::nullopt : std::optional(reason->second);
}

}  // namespace clusterd

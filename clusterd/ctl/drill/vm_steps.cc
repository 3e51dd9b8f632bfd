#include "clusterd/ctl/drill/vm_steps.h"

#include <net/if.h>

#include <algorithm>

#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/repeat_checks.h"
#include "clusterd/ctl/drill/announcements.h"
#include "clusterd/ctl/drill/clean_up.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/repositories.h"

namespace clusterd::ctl::drill {
namespace {

using Boot = Canary::Boot;

bool has_passed(const std::optional<StepOutcome>& outcome) {
  return outcome && outcome->state == StepState::passed;
}

class VmSteps {
 public:
  VmSteps(DrillSession& session, Canary& canary, const DrillPlan& plan, const std::string& self)
      : session_(session), canary_(canary), plan_(plan), self_(self) {}

  void run() {
    if (!has_passed(session_.step("create", canary_.name(), [&] { return create(); }))) return;
    // The first node is the last target, so that each node is a source and a target.
    std::vector<std::string> nodes = plan_.nodes;
    const auto first = std::ranges::find(nodes, canary_.node());
    if (first != nodes.end()) std::rotate(nodes.begin(), first + 1, nodes.end());
    for (const std::string& node : nodes) test_node(node);
    if (plan_.networks.empty()) {
      session_.step("network", "", [] { return skipped(notice::drill_no_network()); });
    }
    if (plan_.fault_tolerance) session_.step("takeover", "", [&] { return test_takeover(); });
    if (has_passed(session_.step("backup", plan_.repository, [&] { return back_up(); }))) {
      session_.step("restore", plan_.repository, [&] { return restore(); });
    }
  }

 private:
  StepOutcome create() {
    if (Failure failure = canary_.declare(false)) return failed(*failure);
    if (Failure failure = canary_.await_records(Boot::next)) return failed(*failure);
    if (Failure failure = canary_.await_copies()) return failed(*failure);
    // The canary's node records its storage in one round, and the others compare it in the next.
    for (int round = 0; round < kRechecksAfterRestore; ++round) {
      if (Failure failure = failure_of(repeat_checks(session_.options()))) return failed(*failure);
    }
    std::vector<std::string> networks;
    for (const DeclaredNetwork& one : plan_.networks) networks.push_back(network_name(one));
    return passed(notice::drill_created(canary_.node(), plan_.storage, networks));
  }

  void test_node(const std::string& node) {
    std::optional<StepOutcome> last = session_.step("check", node, [&] { return check(node); });
    const auto next = [&](const char* name, const std::function<StepOutcome()>& run) {
      if (has_passed(last)) last = session_.step(name, node, run);
    };
    const bool was_tested = last && last->state != StepState::skipped;
    const bool has_migrated = canary_.node() != node;
    if (has_migrated) {
      next("migrate", [&] { return migrate(node); });
    } else {
      session_.step("migrate", node, [] { return skipped(notice::drill_single_node()); });
    }
    next("crash", [&] { return crash(node); });
    if (node != self_ && !plan_.networks.empty()) next("network", [&] { return listen(node); });
    if (!last || !was_tested) return;
    session_.record_proof({.node = node,
                           .failure = last->state == StepState::failed ? last->detail : Failure(),
                           .proven = has_passed(last) && has_migrated,
                           .took = start_});
  }

  // A check that cannot decide is no obstacle, because the next steps try the node.
  StepOutcome check(const std::string& node) {
    if (!canary_.is_usable()) return skipped(notice::drill_needs_earlier_step());
    const Failure failure = session_.wait_for_status("checked", {}, [&](const StatusReport& now) {
      const auto vm = std::ranges::find(now.vms, canary_.name(), &VmReport::name);
      const auto host = std::ranges::find(now.nodes, node, &NodeReport::name);
      if (vm == now.vms.end() || !vm->readiness || host == now.nodes.end()) return Poll{};
      for (const ReadinessReport::Problem& problem : vm->readiness->problems) {
        if (!problem.concerns(*host)) continue;
        if (problem.reason == notice::need_not_checked) return Poll{problem.reason};
        if (readiness_of(problem.cause) < Readiness::failed) continue;
        const bool is_other_storage = readiness_of(problem.cause) == Readiness::different_storage ||
                                      (problem.kind == yaml_value(NeedKind::writable_file) &&
                                       problem.cause == CheckCause::missing);
        return Poll{is_other_storage
                        ? notice::drill_storage_not_shared(node, plan_.storage, problem.reason)
                        : notice::drill_node_not_ready(node, problem.reason),
                    true};
      }
      return Poll{};
    });
    return failure ? failed(*failure) : passed(notice::drill_node_ready());
  }

  StepOutcome migrate(const std::string& node) {
    const std::string source = canary_.node();
    if (Failure failure = canary_.migrate(node)) return failed(*failure);
    return passed(notice::drill_migrated(source, canary_.state().verified));
  }

  // A VM that crashes on a quarantined node would restart on another one.
  StepOutcome crash(const std::string& node) {
    if (!plan_.quarantined.contains(node)) return restart(node);
    if (Failure failure = canary_.declare(false, node)) return failed(*failure);
    const StepOutcome outcome = restart(node);
    if (session_.stop_reason()) return outcome;
    const Failure failure = canary_.declare(false);
    return failure && outcome.state == StepState::passed ? failed(*failure) : outcome;
  }

  StepOutcome restart(const std::string& node) {
    if (Failure failure = canary_.destroy()) return failed(*failure);
    if (Failure failure = canary_.await_records(Boot::next)) return failed(*failure);
    ClusterTime began;
    Failure cause;
    for (const auto& [event, where, vm] : session_.events({.vm = canary_.name(), .newest = 20})) {
      if (event.kind == EventKind::vm_starting) began = event.at;
      if (event.kind == EventKind::vm_running && began != ClusterTime{}) start_ = event.at - began;
      if (event.kind == EventKind::vm_failed) cause = event.notice;
    }
    if (canary_.node() != node) {
      return failed(notice::drill_restarted_elsewhere(node, canary_.node(), cause));
    }
    return passed(notice::drill_restarted(start_, canary_.state().found));
  }

  StepOutcome listen(const std::string& node) {
    // With the spanning tree protocol, a new port of a bridge forwards nothing for 30 s.
    constexpr Duration kPortDelay{45'000};
    for (const DeclaredNetwork& network : plan_.networks) {
      if (::if_nametoindex(network.bridge.c_str()) != 0) continue;
      return skipped(notice::drill_no_listener(self_, network.bridge));
    }
    const auto socket = listen_for_announcements();
    if (!socket) return failed(notice::external_message(socket.error().message));
    const auto deadline = std::chrono::steady_clock::now() + kPortDelay;
    std::set<Announcement> received;
    const Failure failure = session_.wait("connected", kPortDelay, [&]() -> Poll {
      if (Failure silent = canary_.announce()) return {silent};
      received.merge(read_announcements(socket.value()));
      for (std::size_t number = 0; number < plan_.networks.size(); ++number) {
        const DeclaredNetwork& network = plan_.networks[number];
        const std::string bridge = network.openvswitch ? "ovs-system" : network.bridge;
        if (received.contains({canary_.mac(number), bridge})) continue;
        return {notice::drill_frames_missing(network_name(network), node, self_),
                std::chrono::steady_clock::now() >= deadline};
      }
      return {};
    });
    return failure ? failed(*failure) : passed(notice::drill_frames_received(self_));
  }

  Failure await_protection(FaultToleranceReport& pair) {
    return session_.wait_for_status("protected", {}, [&](const StatusReport& status) {
      const auto vm = std::ranges::find(status.vms, canary_.name(), &VmReport::name);
      if (vm == status.vms.end() || !vm->fault_tolerance) {
        return Poll{notice::unknown_vm(canary_.name()), true};
      }
      pair = *vm->fault_tolerance;
      if (pair.state == FaultToleranceState::protected_) return Poll{};
      return Poll{notice::drill_canary_unprotected(pair.reason)};
    });
  }

  StepOutcome take_over() {
    FaultToleranceReport pair;
    Failure failure = canary_.restart_as(true);
    if (!failure) failure = await_protection(pair);
    if (!failure) failure = canary_.await_records(Boot::same);
    const std::string source = canary_.node();
    if (!failure) failure = canary_.destroy();
    if (!failure) failure = canary_.await_records(Boot::same);
    if (failure) return failed(*failure);
    return passed(notice::drill_taken_over(source, canary_.node(), canary_.state().verified,
                                           *pair.checkpoints_per_minute, *pair.paused_percent));
  }

  // The second restart also proves that the declared file has the records of the secondary.
  StepOutcome test_takeover() {
    if (!canary_.is_usable()) return skipped(notice::drill_needs_earlier_step());
    if (plan_.nodes.size() < 2) return skipped(notice::drill_single_node());
    const StepOutcome outcome = take_over();
    if (session_.stop_reason()) return outcome;
    const Failure failure = canary_.restart_as(false);
    return failure && outcome.state == StepState::passed ? failed(*failure) : outcome;
  }

  // Only one node takes the backup, but any node may have to restore a VM.
  Failure check_repository() {
    return session_.wait_for_status("checked", {}, [&](const StatusReport& status) {
      for (const RepositoryReport& repository : status.backups.repositories) {
        for (const Notice& alarm : repository.alarms) {
          if (repository.name == plan_.repository && alarm == notice::alarm_repository_unusable) {
            return Poll{alarm, true};
          }
        }
      }
      return Poll{};
    });
  }

  Failure await_point() {
    return session_.wait_for_status("backed up", kLongStep, [&](const StatusReport& status) {
      point_ = canary_point(status, canary_.name());
      if (!point_.empty()) return Poll{};
      for (const VmBackupReport& vm : status.backups.vms) {
        if (vm.name != canary_.name() || !vm.backup.failure) continue;
        return Poll{notice::drill_backup_failed(vm.backup.failure->reason), true};
      }
      const auto job = std::ranges::find(status.backups.jobs, canary_.name(), &BackupJobReport::vm);
      if (job != status.backups.jobs.end()) return Poll{notice::drill_awaits_job(job->reason)};
      const auto& ended = status.backups.finished;
      const auto last = std::ranges::find(ended, canary_.name(), &BackupJobReport::vm);
      if (last == ended.end()) return Poll{notice::drill_awaits_job(std::nullopt)};
      return Poll{notice::drill_backup_failed(last->reason), true};
    });
  }

  StepOutcome back_up() {
    if (plan_.repository.empty()) return skipped(notice::drill_no_repository());
    if (!canary_.is_usable()) return skipped(notice::drill_needs_earlier_step());
    before_backup_ = canary_.state().written;
    Failure failure = check_repository();
    // The job may be queued for long, and a wait within the request would not notice a signal.
    if (!failure) failure = session_.request(BackupCommand{.vm = canary_.name()});
    if (!failure) failure = await_point();
    if (!failure) failure = canary_.await_records(Boot::same);
    return failure ? failed(*failure) : passed(notice::drill_backed_up(point_));
  }

  // The guest has written since the backup, so a restore that changes nothing fails.
  StepOutcome restore() {
    const std::uint32_t after_backup = canary_.state().written;
    Options patient = session_.options();
    patient.timeout = std::max(patient.timeout, kLongStep);
    Failure failure = session_.run_task(TaskKind::restore, canary_.name(), [&] {
      return failure_of(overwrite_from_point(patient, canary_.name(), point_));
    });
    canary_.forget_records_after(before_backup_);
    if (!failure) failure = canary_.await_records(Boot::next);
    if (failure) return failed(*failure);
    const std::uint32_t found = canary_.state().found;
    if (found < after_backup) return passed(notice::drill_restored(found));
    return failed(notice::drill_restore_wrong(found, before_backup_, after_backup));
  }

  DrillSession& session_;
  Canary& canary_;
  const DrillPlan& plan_;
  const std::string& self_;
  Duration start_{0};  // of the last start
  std::uint32_t before_backup_ = 0;
  std::string point_;
};

}  // namespace

void run_vm_steps(DrillSession& session, Canary& canary, const DrillPlan& plan,
                  const std::string& self) {
  VmSteps(session, canary, plan, self).run();
}

}  // namespace clusterd::ctl::drill

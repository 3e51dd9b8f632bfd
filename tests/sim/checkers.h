// Checks the invariants of the protocol specification against the ground truth and the daemons'
// actions, instead of trusting the engine's own reports. Keeps the first violation. Every checker
// has a negative control in tests/unit/sim.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <tuple>

#include "clusterd/engine/controller.h"
#include "clusterd/model/api/report.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

struct Violation {
  std::string rule;  // such as "S1"
  std::string detail;
};

// Counts what has happened to VMs and hosts. The counts do not change in an idle cluster (L3).
struct Activity {
  std::uint64_t starts = 0;
  std::uint64_t stops = 0;
  std::uint64_t moves = 0;
  std::uint64_t fences = 0;
  std::uint64_t power_ons = 0;
  std::uint64_t power_changes = 0;
  std::uint64_t appeared = 0;
  std::uint64_t vanished = 0;
  std::uint64_t exits = 0;
  std::uint64_t resource_starts = 0;
  std::uint64_t resource_stops = 0;
  friend bool operator==(const Activity&, const Activity&) = default;
  [[nodiscard]] std::string str() const;
};

// A daemon's view at the moment when it acts.
struct DaemonView {
  bool known = false;  // false if no daemon runs
  SimTime responsive_for{0};
  LocalView local;
  const ClusterState* state = nullptr;  // the daemon's replica
  bool reported_quorate = false;        // Corosync's most recent report
  SimTime reported_for{0};              // the time since that report changed
};

// The constraints for every start (S4) and fence (S6), derived from the declarations.
struct HardRules {
  std::map<VmId, std::uint64_t> memory;  // bytes
  std::uint64_t host_memory = 0;         // bytes for each host; 0 disables the check
  std::uint64_t degraded_memory = 0;     // the limit for restarts of VMs that are not preemptible
  std::set<VmId> preemptible;
  std::map<VmId, std::vector<std::string>> resources;  // in start order
  std::map<VmId, std::set<VmId>> anti_affinity;
  // The hosts that must never run each VM, with a description for the violation message.
  std::map<VmId, FlatMap<NodeId, std::string>> barred;
  // fencing needs this share of all hosts; 0 disables the check
  std::uint32_t min_healthy_percent = 0;
  // the minimum time between two balancing migrations of a VM; 0 disables the check
  Duration balance_cooldown{0};
  std::uint32_t jobs_per_node = 0;  // backup jobs; 0 disables the check
};

class Checkers final : public WorldObserver, public DispatchObserver {
 public:
  using ViewOf = std::function<DaemonView(NodeId)>;
  // Returns how long the daemons of two hosts have been in one group.
  using Together = std::function<SimTime(NodeId, NodeId)>;

  Checkers(SimEnv& env, ViewOf view, Together together)
      : env_(env), view_of_(std::move(view)), together_(std::move(together)) {}
  void set_rules(HardRules rules) { rules_ = std::move(rules); }
  // Adds a host that must never run a VM which the cluster does not declare by itself (S4).
  void bar(VmId vm, NodeId node, std::string why) { rules_.barred[vm][node] = std::move(why); }

  // Makes the checkers of the other site keep the first violation of both, with the prefix.
  void report_to(Checkers& other, std::string prefix);

  [[nodiscard]] const std::optional<Violation>& violation() const { return first_->violation_; }
  [[nodiscard]] const Activity& activity() const { return activity_; }
  void fail(std::string rule, std::string detail);
  // Returns how many live migrations have begun to evacuate the VM from the node.
  [[nodiscard]] std::size_t evacuations(VmId vm, NodeId from) const {
    return evacuations_.count({vm, from});
  }
  // Returns whether a live migration with this cause has begun.
  [[nodiscard]] bool has_migrated_for(Cause cause) const { return causes_.contains(cause); }
  void count_exit() { ++activity_.exits; }
  // Discards an expected violation, so that the run can continue.
  void clear_violation() { first_->violation_.reset(); }

  // S1, and S2: no other live host may still start the VM.
  void on_active(const SimHost& host, VmId vm) override;
  void on_gone(const SimHost& host, VmId vm) override;
  void on_power(const SimHost& host) override;
  // S2 at dispatch, S3 and S4. H1: a VM is stopped as unhealthy only if it had a fault.
  void on_start(const SimHost& host, const DispatchStart& request) override;
  void on_stop(const SimHost& host, const DispatchStop& request) override;
  void on_skip_shutdown(const SimHost& host, VmId vm) override;
  void on_resume(const SimHost& host, VmId vm) override;
  void on_unblock(const SimHost& host, const UnblockLibvirt& request, bool by_guest) override;
  // B1: balancing does not migrate a VM twice within its cooldown. R24: a stale copy never runs. S6
  // applies to power operations.
  void on_migrate(const SimHost& host, const DispatchMigration& request) override;
  void on_migrate_finish(const SimHost& host, const FinishMigration& request) override;
  void on_stale_copy(const SimHost& host, VmId vm) override;
  // F1 to F3, and S3 and S4 for a secondary. Defined in pairs.cc.
  void on_start_secondary(const SimHost& host, const StartSecondary& request) override;
  void on_disconnect(const SimHost& host, VmId vm, const SimPairLink& link) override;
  void on_takeover(const SimHost& host, VmId vm, const IncomingMigration& secondary) override;
  void on_power_request(const SimHost& host, const DispatchPower& request) override;
  // R34: only the Ceph client of a QEMU process that has ended is blocklisted.
  void on_live_client_blocklisted(const SimHost& host, VmId vm) override;
  // R43: no running kernel loses its NFS locks. Defined in nfs.cc.
  void on_live_owner_released(const SimHost& host) override;
  // R35: an exclusive resource is active on at most one host, a VM never runs without its
  // resources, and they stop in reverse order. Defined in resources.cc.
  void on_resource_request(const SimHost& host, const RunResourceAgent& request) override;
  void on_resource_change(const SimHost& host, const RunResourceAgent& request) override;
  // R31: a change of devices is recorded within two seconds. Defined in devices.cc.
  void on_reconfigure(const SimHost& host, const DispatchReconfiguration& request) override;
  void on_devices_changed(const SimHost& host, VmId vm) override;
  // V10, V11, and R31: no start uses an outdated disk or omits an ejected or a switched one.
  // Defined in disk_checkers.cc.
  void on_disk_removed(const SimHost& host, VmId vm, const std::string& key) override;
  void check_recovered_disks(const SimHost& host, const DispatchStart& request);
  void follow_declared_disks(const ClusterState& state);
  // V20: the host gives a guest no volume that a move has left partial, outdated or removed, and
  // removes none that may be the current copy. A guest that a move pauses is resumed. Defined in
  // move_checkers.cc.
  void check_moved_disk(const SimHost& host, const std::string& action, const std::string& source);
  void on_copy_removed(const SimHost& host, const std::string& source);
  void on_move_pauses(const SimHost& host, VmId vm);
  // D2 to D8, and J1: jobs respect their limits. Defined in backup_checkers.cc.
  void on_backup_job(const SimHost& host, const RunBackupJob& request) override;
  void on_freeze(const SimHost& host, VmId vm) override;
  void on_capture_orphaned(const SimHost& host, VmId vm) override;
  void on_point_sealed(const SimJob& job) override;
  void on_point_removed(const SimHost& host, const RunBackupJob& request, VmId vm,
                        const std::string& point) override;
  void on_restore_begins(const SimHost& host, const SimJob& job) override;
  void on_restore_write(const SimHost& host, const SimJob& job) override;
  // V14: each snapshot that the node calls ready is on all of its disks, with the data of one
  // instant. Precondition: the node's state is current. Defined in disk_snapshots.cc.
  void check_ready_snapshots(NodeId node);
  // R38: a host asks to be fenced only if it could not write, and another host has written since.
  // Defined in storage_workload.cc.
  void on_exit_for_storage(const SimHost& host);
  // L2: the status of a VM that should run, but does not, gives a reason.
  void on_report(VmId vm, const VmReport& report);
  // S5 and S7. Called after each delivery to a daemon.
  void on_applied(NodeId node, std::uint32_t process, const ClusterState& state);

 private:
  void check_alone(const SimHost& host, VmId vm, const char* when, const char* rule = "S2");
  // An operation is executed once. A daemon that inherits it must query, not repeat it (R4).
  void check_once(const SimHost& host, OpId op, const std::string& what);
  void check_may_act(const SimHost& host, const std::string& what);
  void check_constraints(const SimHost& host, VmId vm, OpId start);
  void check_memory(const SimHost& host, const std::map<VmId, OpId>& starts, OpId op);
  // S4 for the rules that change during a run. Defined in rule_workload.cc.
  void check_current_rules(const SimHost& executor, VmId vm, NodeId target);
  // R36. Defined in condition_workload.cc.
  void check_evacuation_stop(const SimHost& host, VmId vm);
  void check_evacuation_targets(const ClusterState& state);
  void check_resources(const SimHost& host, VmId vm);
  void check_firmware(const SimHost& host, VmId vm);  // R32, in firmware.cc
  void check_disks_current(const SimHost& host, const DispatchStart& request);
  // V17. Defined in rename_workload.cc.
  void check_domain_name(const SimHost& host, const DispatchStart& request);
  void check_disks_of_point(const SimJob& job);
  void check_displacement(const RunBackupJob& prune, VmId vm, const std::string& point);
  void check_job_limits(const SimHost& host, const RunBackupJob& request,
                        const RepositoryAccess& repository);
  void check_capture_cancelled(const SimHost& host, VmId vm, const char* action);
  void check_disk_whole(const SimHost& host, VmId vm);
  // A defect that the daemon on `node` must repair, unless that is `impossible` at the moment.
  struct Defect {
    NodeId node;
    bool impossible = false;
  };
  // Fails if the defect lasts too long while that daemon works. nullopt ends the watch.
  void watch_repair(const char* rule, std::string problem,
                    std::function<std::optional<Defect>()> pending, SimTime waited = {});
  void check_cooldown(const SimHost& host, VmId vm);
  void check_guest_cpu(const SimHost& host, VmId vm, NodeId target);
  void check_had_fault(const SimHost& host, VmId vm);
  void check_qemu_hung(const SimHost& host, VmId vm);
  void check_armed(const SimHost& host, OpId op, const std::string& what);
  [[nodiscard]] bool is_fence_requested(const SimHost& host, NodeId target) const;
  void check_fence(const SimHost& host, NodeId target);
  void check_healthy(const SimHost& host, NodeId target);

  // A daemon process and its position at the last check.
  struct Run {
    std::uint32_t process = 0;
    Position last;
    SimTime counts_since{0};
    std::size_t entries = 0;  // entries applied since counts_since
  };
  // V7: the result of a migration's task agrees with where the guest has run. Defined in tasks.cc.
  void follow_migration_tasks(const ClusterState& state);
  void check_migration_result(const ClusterState& state, const Task& task,
                              const std::set<NodeId>& hosts);
  void check_flood(NodeId node, Run& run, const ClusterState& state);
  void check_watchdogs(NodeId node, const ClusterState& state);

  SimEnv& env_;
  ViewOf view_of_;
  Together together_;
  HardRules rules_;
  std::optional<Violation> violation_;
  Checkers* first_ = this;  // has the violation
  std::string prefix_;
  Activity activity_;
  std::set<std::pair<NodeBoot, OpId>> dispatched_;
  // A job's id is the entry that has queued it. In another partition, a fence may have had that id.
  std::set<std::pair<NodeBoot, OpId>> begun_jobs_;
  std::set<VmId> started_;                        // VMs that have ever been started
  std::map<OpId, std::string> domain_names_;      // by the start
  std::set<OpId> may_overcommit_;                 // the starts that may use degraded mode
  std::map<NodeId, std::deque<SimTime>> fenced_;  // the fences of each target in the last minute
  std::multiset<std::pair<VmId, NodeId>> evacuations_;
  std::set<Cause> causes_;  // of the live migrations
  // The hosts on which the VM has really been active since its migration's task was opened.
  std::map<std::pair<VmId, TaskId>, std::set<NodeId>> migration_hosts_;
  std::set<std::pair<VmId, TaskId>> ended_migrations_;  // a replica that lags has them still open
  std::map<NodeId, Run> runs_;
  std::map<Digest, Digest> state_of_chain_;
  // Maps (epoch, index, sum of the members' ids and incarnations) to the chain digest.
  std::map<std::tuple<Epoch, LogIndex, std::uint64_t>, Digest> chain_at_;
};

}  // namespace clusterd::sim

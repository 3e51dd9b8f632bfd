// RandomCluster generates random logs and simulates their effects on the nodes.
//
// Nodes report their state truthfully, but late. All other inputs are arbitrary: planners propose
// any intent at any time, operators issue any command, daemons repeat messages, miswired fence
// devices report "off", and views change with network faults, power cuts and daemon restarts. An
// executor may run an operation long after it was isolated. Only the guards in apply() can
// therefore keep a VM from running twice.
//
// The class has its own model of every node and does not use the Controller.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/prng.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/model/state.h"

namespace clusterd::test {

class RandomCluster {
 public:
  explicit RandomCluster(std::uint64_t seed, std::uint32_t feature_level = 1);

  // Returns the next log entry. The nodes may act or fail during this call.
  [[nodiscard]] LogEntry next();
  // Applies the entry and passes new operations to their executors. Returns the rejection, if any.
  std::optional<Notice> deliver(const LogEntry& entry);

  [[nodiscard]] const ClusterState& state() const { return state_; }
  // Returns a VM that is running on two nodes, if there is one.
  [[nodiscard]] std::optional<VmId> runs_twice() const;
  // Returns a VM that is running on a node that does not hold it, if there is one.
  [[nodiscard]] std::optional<VmId> runs_unheld() const;
  // Returns whether the boot has ended, so that it can run nothing any more.
  [[nodiscard]] bool has_ended(const NodeBoot& host) const;

 private:
  // An operation that this boot may execute until it has reported the final `result`.
  struct VmTask {
    VmId vm;
    VmOpKind kind = VmOpKind::start;
    std::optional<NodeBoot> target;  // for a migration
    std::optional<VmOperationResult> result;
  };
  struct PowerTask {
    PowerOpKind kind = PowerOpKind::power_status;
    NodeId target;
  };
  struct Machine {
    std::uint64_t boots = 1;
    std::uint64_t daemons = 1;
    bool powered = true;
    bool reachable = true;  // in the ring, if powered
    bool daemon = true;
    bool miswired = false;  // its fence device is not connected to it and always reports "off"
    std::set<VmId> running;
    std::set<VmId> copies;  // migrated here, and paused until migrate_finish
    std::map<OpId, VmTask> vm_tasks;
    std::map<OpId, PowerTask> power_tasks;
    std::deque<Message> outbox;  // sent but not yet delivered, in order
  };

  void build();
  // Makes the cluster the standby of a recovery plan with this VM.
  void add_plan(const VmDeclaration& vm);

  // These functions change the machines without a log entry.
  void inject_faults();
  void run_tasks();
  void act(Machine& machine, OpId op, VmTask& task);
  // Moves the guest from this machine to the target, if the target has admitted it.
  void hand_over(Machine& machine, OpId op, VmTask& task);
  void switch_off(NodeId id);
  void switch_on(NodeId id);
  // Adds a random report to the node's outbox.
  void queue_report(NodeId id);
  void report_vm(NodeId id, const VmId& vm);
  void admit_migration(NodeId id);
  void end_vm_task(NodeId id);
  void end_power_task(NodeId id);
  // Runs the task and returns the power status, or nullopt if the device does not respond.
  std::optional<Power> use_device(const PowerTask& task);

  // The following functions generate log entries.
  struct Submission {
    NodeId sender;
    Message message;
  };
  [[nodiscard]] Submission submit(NodeId sender, Body body);
  [[nodiscard]] std::optional<Submission> take_from_an_outbox();
  [[nodiscard]] Body death_entry();
  [[nodiscard]] Submission plan_entry();
  [[nodiscard]] Submission migration_entry(NodeId sender, const VmId& vm);
  [[nodiscard]] Submission command_entry();
  [[nodiscard]] Submission backup_entry();
  [[nodiscard]] Submission site_entry();
  [[nodiscard]] Submission volume_entry();
  [[nodiscard]] Submission configure();
  [[nodiscard]] std::optional<Submission> new_view();
  [[nodiscard]] Submission membership();
  [[nodiscard]] Submission arbitrary_entry();
  [[nodiscard]] Submission watchdog_entry(NodeId sender);
  [[nodiscard]] ReportStorage storage_report();

  [[nodiscard]] NodeBoot host(NodeId id) const;
  [[nodiscard]] Incarnation incarnation(NodeId id) const;
  [[nodiscard]] NodeId any_node();
  [[nodiscard]] NodeId any_synced();
  [[nodiscard]] std::optional<VmId> any_vm();
  // Returns the current boot of a random node, or occasionally an earlier boot.
  [[nodiscard]] NodeBoot any_host();
  [[nodiscard]] Generation any_generation(const VmId& vm);

  Prng prng_;
  ClusterState state_;
  std::map<NodeId, Machine> machines_;
};

}  // namespace clusterd::test

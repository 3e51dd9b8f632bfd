// ReplicationExecutor configures the VMs that this node sends and keeps, runs the
// tasks of operations, and takes and gives up the role of the receiving node.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/data/sites/assignment.h"
#include "clusterd/engine/data/sites/replication_board.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

inline constexpr Duration kSiteTaskRetry{3000};

class ReplicationExecutor {
 public:
  void on(StepContext& context, const ReplicationConfigured& event);
  void on(StepContext& context, const ReplicationObserved& event);
  void on(StepContext& context, const ReplicationTaskEnded& event);
  void on(StepContext& context, const StoppedVmRead& event);
  void on(StepContext& context, const ShareReplication& message) { board_.on(context, message); }
  // Call this when an entry of this daemon has been applied.
  void on_applied(StepContext& context, const Body& body);

  // `fenced` means that this boot was confirmed dead (R21). Call it before VM operations are
  // dispatched. Takes O(plans + own VMs), and O(members of all plans) after a log entry.
  void reconcile(StepContext& context, bool fenced);

  // Returns whether a migration must not begin yet, because a capture of the VM is being ended
  // (D7). If so, it requests a step for the end of the wait.
  [[nodiscard]] bool delays(StepContext& context, const VmId& vm, VmOpKind kind) const;
  // Returns whether work is being ended. A daemon that stops waits for that.
  [[nodiscard]] bool is_releasing() const { return confirmed_ < revision_ || !leaving_.empty(); }
  // Returns the latest observations of all nodes.
  [[nodiscard]] const std::map<VmId, VmReplication>& observed() const { return board_.all(); }

  CLUSTERD_FIELDS(s.assigned_, s.assigned_at_, s.configured_, s.informed_, s.revision_,
                  s.confirmed_, s.configured_at_, s.leaving_, s.tasks_, s.board_, s.changing_,
                  s.reads_, s.read_count_, s.receiving_nodes_);

 private:
  struct Task {
    std::uint64_t id = 0;  // 0: the port does not run it
    ReportSiteTask report;
    bool unreported = false;
    Instant retry_at{};

    CLUSTERD_FIELDS(s.id, s.report, s.unreported, s.retry_at);
  };

  struct Read {
    StoppedVmRead event;
    std::uint64_t number = 0;  // see Tick::reads
    std::optional<LogIndex> barrier{};

    CLUSTERD_FIELDS(s.event, s.number, s.barrier);
  };

  void choose_role(StepContext& context);
  void configure(StepContext& context, bool fenced);
  void run_tasks(StepContext& context);
  void accept_reads(StepContext& context);
  void report_points(StepContext& context);

  Assignment assigned_;                            // by the state at `assigned_at_`
  std::map<std::string, NodeId> receiving_nodes_;  // as chosen in that state, by plan
  Position assigned_at_;
  Assignment configured_;  // the part of it that the port has
  bool informed_ = false;  // the port has the list of all members
  std::uint64_t revision_ = 0;
  std::uint64_t confirmed_ = 0;
  Instant configured_at_;
  // The plans whose receiving node this node is ceasing to be. It never resumes writing for them,
  // because the entry that releases them may be in transit.
  std::set<std::string> leaving_;
  std::map<VmId, Task> tasks_;
  ReplicationBoard board_;
  std::set<VmId> changing_;     // the VMs of the configurations since the last confirmed one
  std::map<VmId, Read> reads_;  // that wait for AcceptRead
  std::uint64_t read_count_ = 0;
};

}  // namespace clusterd

// Evaluates whether the cluster has reached the state that a client waits for (`--wait`).
#pragma once

#include <optional>
#include <variant>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct WaitForVm {
  VmId vm;
  VmCommandKind kind = VmCommandKind::start;
  std::optional<NodeId> to;  // migrate: the requested target

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm, s.kind, s.to);
  }
};

// Waits until every VM that can leave the node has left it.
struct WaitForDrain {
  NodeId node;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.node);
  }
};

// Waits until every managed VM is stopped.
struct WaitForShutdown {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

// Waits until every synced member has repeated its resource checks.
struct WaitForChecks {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

// Waits until the restore of the VM has succeeded or failed.
struct WaitForRestore {
  VmId vm;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm);
  }
};

// Waits until a backup job is queued or, with `until_end`, until it has ended.
struct WaitForJob {
  bool until_end = false;
  OpId job = {};  // set when the command is applied

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.until_end, s.job);
  }
};

// Waits for the result of the test of a plan or, with `end`, for the removal of its copies.
struct WaitForSiteTest {
  std::string plan;
  bool end = false;
  OpId test = {};  // set when the command is applied

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.plan, s.end, s.test);
  }
};

// Waits until an operation on a recovery plan has begun or, with `until_end`, until it has ended.
struct WaitForPlan {
  std::string plan;
  bool until_end = false;
  std::optional<OpId> operation = {};  // set when the command is applied, unless it is complete
  Instant next_reminder = {};          // while the command is held back

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.plan, s.until_end, s.operation, s.next_reminder);
  }
};

// Waits only until the log entry is durable.
struct WaitForCommit {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

using WaitCondition =
    std::variant<WaitForCommit, WaitForVm, WaitForDrain, WaitForShutdown, WaitForChecks,
                 WaitForRestore, WaitForJob, WaitForSiteTest, WaitForPlan>;

struct StillWaiting {
  std::optional<Notice> progress = {};
};
using WaitOutcome = std::variant<StillWaiting, ControlReply>;

// Returns the final reply if the condition is met or can no longer be met. Checks that run the
// planner are expensive, so they run once for each log index; `checked` stores the last such index.
[[nodiscard]] WaitOutcome evaluate_wait(const ClusterState& state, const WaitCondition& condition,
                                        ClusterTime now, LogIndex& checked);

// Returns a notice for each VM or undeclared domain that runs on the node and is not in `planned`.
// They would go down with it.
[[nodiscard]] std::vector<Notice> unplanned_vms(const ClusterState& state, NodeId node,
                                                const std::set<VmId>& planned);
// Returns the VMs that may be active on a node whose daemon is gone, so that a drain can neither
// move them nor confirm that they have left.
[[nodiscard]] std::vector<Notice> unconfirmed_vms(const ClusterState& state, NodeId node);

}  // namespace clusterd

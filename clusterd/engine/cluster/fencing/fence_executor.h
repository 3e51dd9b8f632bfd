// FenceExecutor carries out the power operations that the log assigns to this node: fencing,
// status queries and power-on (R17, R19).
#pragma once

#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class FenceExecutor {
 public:
  // Ignores an operation that is not in progress here.
  void on(StepContext& context, const PowerOperationEnded& event);
  // Call this for each Tick, right after it was applied.
  void on_applied(StepContext& context, const Tick& tick);

  // Cancels and forgets the operations that the log has closed, for example because the target has
  // rejoined or was confirmed dead by other means.
  void cancel_closed(StepContext& context);
  // Proposes the result of each finished operation, until the log has closed the operation.
  void report_results(StepContext& context);
  // Begins the operations for which StepContext::may_begin() holds. If must_return_operations()
  // holds instead, it reports them as not executed, so that the coordinator picks another node.
  void dispatch(StepContext& context);

  [[nodiscard]] bool is_idle() const { return operations_.empty(); }

  CLUSTERD_FIELDS(s.operations_);

 private:
  struct LocalOperation {
    std::optional<PowerOperationResult> result;  // empty while the fence agents run
    Instant ended_at;
    LogIndex barrier;  // of the Tick that follows an "off"; {} until it is applied
    // The satellites that were silent after the barrier, and whose state is still unknown.
    std::optional<FlatSet<NodeId>> suspects;

    CLUSTERD_FIELDS(s.result, s.ended_at, s.barrier, s.suspects);
  };

  void begin(StepContext& context, NodeId target, const NodeState& node);
  void return_unstarted(StepContext& context);
  [[nodiscard]] static bool may_report(StepContext& context, LocalOperation& local);
  [[nodiscard]] static bool may_report_check(StepContext& context, const LocalOperation& local);
  [[nodiscard]] static bool are_satellites_accounted_for(const ClusterState& state,
                                                         LocalOperation& local);

  std::map<OpId, LocalOperation> operations_;
};

}  // namespace clusterd

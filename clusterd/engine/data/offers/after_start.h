// The `after_start` commands of recovery plans. Each one runs until it has succeeded once after its
// VM has come to this site.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// Makes the commands of a plan pending. `entry` has made this site the owner in place of the other.
void arrive_at_site(ClusterState& state, const std::string& plan, const OpId& entry);

// Returns the failure of the VM's pending command, or nullopt.
[[nodiscard]] std::optional<Notice> after_start_problem(const ClusterState& state, const VmId& vm);

std::optional<Notice> on(ApplyContext& entry, const ReportAfterStart& body);

// Runs the pending commands in the guests of this node.
class AfterStartRunner {
 public:
  void on(StepContext& context, const GuestCommandEnded& event);
  // Takes O(pending commands).
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.runs_);

 private:
  struct Run {
    OpId since;  // as in PendingAfterStart
    Instant agent_due;
    Instant next_try{};
    bool running = false;
    std::uint32_t failures = 0;
    std::optional<ReportAfterStart> outcome{};  // of the last attempt

    CLUSTERD_FIELDS(s.since, s.agent_due, s.next_try, s.running, s.failures, s.outcome);
  };

  static void begin(StepContext& context, const VmId& id, bool has_agent, Run& run);

  std::map<VmId, Run> runs_;
};

}  // namespace clusterd

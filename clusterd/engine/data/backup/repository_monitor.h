// RepositoryMonitor checks whether this node can use each backup repository, and reports that (J3).
// The results are apart from the readiness of VMs, because they must not affect where a VM starts.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/readiness/readiness_monitor.h"

namespace clusterd {

// The longest time between two checks that open a repository whose inputs have not changed. Each
// takes half a second, which makes 0.06 % of a core.
inline constexpr Duration kRepositoryOpenInterval = std::chrono::minutes(15);

class RepositoryMonitor {
 public:
  void on(StepContext& context, const RepositoryChecked& event, const ReadinessMonitor& readiness);
  // Checks the job's repositories again if its result contradicts the last check.
  void on(StepContext& context, const BackupJobEnded& event);
  // Begins the checks that are due, and proposes the results that differ from the state. Takes
  // O(repositories).
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.watched_, s.requested_);

 private:
  struct Watched {
    Repository declaration{};
    std::optional<RepositoryCheck> result{};
    Digest inputs{};  // of the last result; zero while a check that must open it is running
    bool running = false;
    bool urgent = true;  // the next check begins at once, and opens the repository
    Instant due{};
    Instant open_due{};

    CLUSTERD_FIELDS(s.declaration, s.result, s.inputs, s.running, s.urgent, s.due, s.open_due);
  };

  void follow_declarations(const ClusterState& state, NodeId self);
  void begin_checks(StepContext& context);
  void report(StepContext& context) const;

  std::map<std::string, Watched> watched_;
  std::uint32_t requested_ = 0;  // NodeChecks::requested, when the checks were last repeated
};

}  // namespace clusterd

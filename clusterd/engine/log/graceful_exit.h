// GracefulExit stops the daemon after SIGTERM (R22). It finishes the local operations, closes the
// watchdog and logs a Leave entry, so that the other nodes do not treat this one as lost. The wait
// is bounded, because an exit without these steps is also safe.
#pragma once

#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class VmExecutor;

class GracefulExit {
 public:
  // The work of other components that delays the exit.
  struct Obligations {
    const VmExecutor& vms;
    bool fencing = false;  // a power operation is open on this node
    bool watchdog_open = false;
    LogIndex last_awaited;   // see AckTracker
    bool releasing = false;  // a resource is being stopped, or a backup is being ended
  };

  void on(StepContext& context, const StopRequested& event);
  void reconcile(StepContext& context, const Obligations& obligations) const;

  [[nodiscard]] bool is_requested() const { return requested_at_.has_value(); }

  CLUSTERD_FIELDS(s.requested_at_);

 private:
  std::optional<Instant> requested_at_;
};

}  // namespace clusterd

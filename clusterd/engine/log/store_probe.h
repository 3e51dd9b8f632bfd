// StoreProbe runs in a daemon that could not write its state when it started. Such a daemon stays
// in the group, so that the watchdog leases are renewed (R11, R20). The probe restarts it once the
// disk is repaired, because only a new daemon makes the stored log durable again.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class StoreProbe {
 public:
  static constexpr Duration kInterval{5000};

  StoreProbe() = default;
  // `problem` is why the store could not be written at `now`.
  StoreProbe(std::string problem, Instant now)
      : problem_(std::move(problem)), due_(now + kInterval) {}

  // Takes the reply to a ProbeStore.
  void on(StepContext& context, const StoreSynced& event);
  void reconcile(StepContext& context);
  // Returns the alarm of this daemon, with the latest cause.
  [[nodiscard]] Notice alarm(const StepContext& context) const;

  CLUSTERD_FIELDS(s.problem_, s.due_);

 private:
  std::string problem_;
  std::optional<Instant> due_;  // empty while a probe is in progress
};

}  // namespace clusterd

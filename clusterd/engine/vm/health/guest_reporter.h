// GuestReporter keeps the GuestRecord of each guest on this node current. It logs the checks that
// have passed, and saves the screen of a guest that has not come up within its boot_grace.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"
#include "clusterd/engine/vm/health/guest_health.h"

namespace clusterd {

class GuestReporter {
 public:
  void on(const DiagnosticsSaved& event);
  // Adds the guests whose boot_grace has ended to `due`.
  void take_due(const StepContext& context, VmScope& due);
  // Returns whether the record still lacks something, so that the call must be repeated. `watch` is
  // nullptr if the guest is not watched.
  [[nodiscard]] bool update(StepContext& context, const ReplicaIndex::Vm& vm,
                            const GuestWatch* watch);
  // Forgets deleted VMs, and requests a step for the next deadline. Call it after the updates.
  void finish(StepContext& context, const VmScope& changed);

  CLUSTERD_FIELDS(s.deadlines_, s.screens_);

 private:
  // The diagnostics that this daemon has requested for one PendingBoot.
  struct Screen {
    ClusterTime boot;  // PendingBoot::since
    std::string name;  // empty until they are saved

    CLUSTERD_FIELDS(s.boot, s.name);
  };

  // Returns the name of diagnostics that are saved but not logged, or an empty string.
  [[nodiscard]] std::string save_screen(StepContext& context, const ReplicaIndex::Vm& vm,
                                        const GuestWatch* watch);

  std::set<std::pair<ClusterTime, VmId>> deadlines_;
  std::map<VmId, Screen> screens_;
};

}  // namespace clusterd

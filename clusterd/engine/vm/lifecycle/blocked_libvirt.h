// BlockedLibvirt frees this node's libvirt from a domain that blocks it, so that no guest can
// prevent the start of another VM (docs/design/health.md#a-blocked-libvirt).
#pragma once

#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class BlockedLibvirt {
 public:
  void on(StepContext& context, const HypervisorConnection& event);
  // Emits UnblockLibvirt at most once for each report of a blocking domain.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.blocker_, s.since_, s.restarts_, s.guest_restarts_);

 private:
  std::optional<BlockingDomain> blocker_;
  Instant since_;                     // when that domain was first reported
  std::map<VmId, Instant> restarts_;  // the last restart of libvirt for each domain, if recent
  std::map<VmId, Instant> guest_restarts_;  // the same, where the guest was the cause
};

}  // namespace clusterd

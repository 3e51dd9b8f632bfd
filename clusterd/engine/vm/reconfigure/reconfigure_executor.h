// ReconfigureExecutor passes the reconfigurations of this node's VMs to the hypervisor. It reports
// a result only after DeviceTracker has logged the devices that the VM then has.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"

namespace clusterd {

class ReconfigureExecutor {
 public:
  explicit ReconfigureExecutor(DomainCache& domains) : domains_(domains) {}

  void on(StepContext& context, const ReconfigurationEnded& event);
  // No disk is changed while `ends_capture` holds for its VM. Takes O(open tasks).
  void reconcile(StepContext& context, const std::function<bool(const VmId&)>& ends_capture);
  // Returns whether the operation must wait for a reconfiguration. Only a migration does.
  [[nodiscard]] bool delays(const VmId& vm, VmOpKind kind) const {
    return kind == VmOpKind::migrate && begun_.contains(vm);
  }

  CLUSTERD_FIELDS(s.begun_);

 private:
  void begin(StepContext& context, const VmId& id, const VmState& vm);
  [[nodiscard]] bool is_observed(const StepContext& context, const VmId& id) const;

  DomainCache& domains_;
  std::map<VmId, std::optional<ReconfigurationEnded>> begun_;  // nullopt: there is no result yet
};

}  // namespace clusterd

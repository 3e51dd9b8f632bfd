// DeviceTracker logs the changes to the devices of this node's VMs (R31). It is level-triggered: it
// proposes the difference between libvirt and the replica until there is none. Until a change is
// durable in the log, the tracker also keeps the devices on this node's disk.
#pragma once

#include <map>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"

namespace clusterd {

class DeviceTracker {
 public:
  explicit DeviceTracker(DomainCache& domains) : domains_(domains) {}

  // `changed` must contain the VMs that may have changed in the cache or in the replica since the
  // last call.
  void reconcile(StepContext& context, const VmScope& changed);
  // Returns true while the VM's absence must not be reported, because the log lacks a change.
  [[nodiscard]] bool has_unlogged_changes(const VmId& id) const { return unlogged_.contains(id); }

  CLUSTERD_FIELDS(s.unlogged_, s.kept_, s.held_, s.unfinished_, s.could_act_);

 private:
  void track(StepContext& context, const VmId& id, const VmState& vm, const CachedDomain& domain);
  void forget_saved(StepContext& context, const VmId& id, const CachedDomain& domain);

  DomainCache& domains_;
  std::set<VmId> unlogged_;
  std::map<VmId, RunningDevices> kept_;  // by KeepDevices
  std::set<VmId> held_;  // this daemon has been a holder, so it has reported their saved devices
  VmScope unfinished_;   // their changes are not yet logged, or not yet durable
  bool could_act_ = false;
};

// Proposes the changes in `saved`, the devices of a domain that the open operation of the VM found
// absent. Returns true once the log has all of them, so that the result may release the holder.
[[nodiscard]] bool log_final_devices(StepContext& context, const VmId& id,
                                     const std::optional<ObservedDevices>& saved);

}  // namespace clusterd

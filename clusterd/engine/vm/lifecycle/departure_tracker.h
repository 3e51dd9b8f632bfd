// DepartureTracker keeps the libvirt hook's files about VMs that have left this node in step with
// their holds (R30).
#pragma once

#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/vm_state.h"

namespace clusterd {

class DepartureTracker {
 public:
  explicit DepartureTracker(DomainCache& domains) : domains_(domains) {}

  // Removes each departure record that the log no longer needs, and permits `virsh restore` while a
  // VM is held because it was saved on this node. `changed` are the VMs that have changed in the
  // replica or in the cache. Call it before an absence is reported: the end of a permit discards
  // the VM's cached state.
  void reconcile(StepContext& context, const VmScope& changed);

  CLUSTERD_FIELDS(s.resumable_, s.unfinished_);

 private:
  void track_record(StepContext& context, const VmId& id, const VmState& vm);
  void track_permit(StepContext& context, const VmId& id, const VmState& vm);
  void revoke_permit(StepContext& context, const VmId& id);

  DomainCache& domains_;
  std::set<VmId> resumable_;  // these VMs have a permit
  VmScope unfinished_;        // they also depend on the view, or on the durability of the log
};

}  // namespace clusterd

// ReplicationBoard gives every node the current ages of all replicas. They change with each cycle,
// so nodes share them in messages that are not logged.
#pragma once

#include <map>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class ReplicationBoard {
 public:
  // Stores an observation of this node, and dates its check and its error with `now`.
  void observe(const ReplicationObserved& event, ClusterTime now);
  void on(StepContext& context, const ShareReplication& message);

  // Sends this node's new observations, at most once each second, and all of them in a new view.
  void share(StepContext& context);
  // Drops the observations of other generations, and of VMs that have left their plans.
  void forget_outdated(const ClusterState& state);
  // Drops this node's observations of the VMs for which `is_own(vm)` is false.
  template <class Predicate>
  void keep_own(Predicate is_own) {
    std::erase_if(own_, [&](const auto& entry) { return !is_own(entry.first); });
  }

  [[nodiscard]] const std::map<VmId, VmReplication>& own() const { return own_; }
  [[nodiscard]] const std::map<VmId, VmReplication>& all() const { return all_; }

  CLUSTERD_FIELDS(s.own_, s.all_, s.unshared_, s.shared_in_, s.next_share_);

 private:
  std::map<VmId, VmReplication> own_;
  std::map<VmId, VmReplication> all_;
  std::set<VmId> unshared_;
  Epoch shared_in_;
  Instant next_share_;
};

}  // namespace clusterd

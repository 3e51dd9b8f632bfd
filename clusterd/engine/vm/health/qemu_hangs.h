// Decides when a QEMU process that does not respond makes its guest unhealthy
// (docs/design/health.md#panics-and-hangs).
#pragma once

#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/health/guest_health.h"

namespace clusterd {

// Returns why the hang of the VM's QEMU may have its cause outside that process, so that a restart
// would not help, or nullopt. Precondition: is_qemu_hung() is true, and `host` holds the VM.
[[nodiscard]] std::optional<Notice> qemu_hang_blocker(const ClusterState& state, const VmId& id,
                                                      const NodeBoot& host);

// Times the hung QEMU processes of this node. The time begins again after every blocker, because a
// QEMU needs a moment to continue when its storage is back.
class QemuHangs {
 public:
  // Starts, continues or ends the timer of the VM. `stop_begun` is whether this node has begun the
  // VM's open operation. Returns true if it must be called again in the next round.
  [[nodiscard]] bool update(StepContext& context, const ReplicaIndex::Vm& vm, bool stop_begun);
  // Forgets the VMs that `state` does not have.
  void prune(const ClusterState& state);
  // Forgets all VMs. The log, from which the hangs are known, may be outdated.
  void clear() { hangs_.clear(); }

  // Returns `suspect` while the timer runs, `unhealthy` after it, and nullopt without a hang.
  [[nodiscard]] std::optional<HealthStatus> status(const VmId& vm) const;
  [[nodiscard]] bool has_timed_out(const VmId& vm) const;

  CLUSTERD_FIELDS(s.hangs_);

 private:
  struct Hang {
    std::optional<Instant> unexplained_since;  // nullopt while there is a blocker
    bool timed_out = false;

    CLUSTERD_FIELDS(s.unexplained_since, s.timed_out);
  };

  std::map<VmId, Hang> hangs_;
};

}  // namespace clusterd

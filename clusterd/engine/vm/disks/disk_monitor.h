// DiskMonitor logs the status of the disks of the VMs on this node, and has the RBD locks of a VM's
// previous QEMU process removed when this node starts that VM (protocol rule R34).
#pragma once

#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"

namespace clusterd {

class DiskMonitor {
 public:
  // Ignores the result of a watch that has ended.
  void on(StepContext& context, const ReportDisks& event);
  void on(StepContext& context, const LocksReleased& event);
  // `changed` must contain the VMs that have changed in the replica since the last call. The cost
  // depends on them, on the open operations and on the entries that are not yet logged.
  void reconcile(StepContext& context, const VmScope& changed);

  CLUSTERD_FIELDS(s.watches_, s.unlogged_, s.releasing_, s.results_, s.above_level_);

 private:
  struct Watch {
    Generation generation;
    std::optional<DiskStatuses> observed;
    bool qemu_hung = false;
    bool qemu_in_io = false;

    CLUSTERD_FIELDS(s.generation, s.observed, s.qemu_hung, s.qemu_in_io);
  };

  void unwatch(StepContext& context, const VmId& vm);
  void update_watch(StepContext& context, const VmId& vm, Generation generation);
  void report_statuses(StepContext& context, const VmId& vm);
  void release_locks(StepContext& context);
  void report_releases(StepContext& context);

  std::map<VmId, Watch> watches_;
  VmScope unlogged_;                      // their observation may differ from the log
  std::map<VmId, Generation> releasing_;  // the WatchedDisks::generation whose locks were requested
  std::map<VmId, LocksReleased> results_;  // not yet logged
  VmScope above_level_;  // the feature level keeps a part of their observation out of the log
};

}  // namespace clusterd

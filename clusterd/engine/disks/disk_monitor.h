// DiskMonitor logs the status of the disks of the VMs on this node, and has the RBD locks of a VM's
// previous QEMU process removed when this node starts that VM (protocol rule R34).
#pragma once

#include <map>
#include <optional>

#include "clusterd/engine/core/step_context.h"

namespace clusterd {

class DiskMonitor {
 public:
  // Ignores the result of a watch that has ended.
  void on(StepContext& context, const ReportDisks& event);
  void on(StepContext& context, const LocksReleased& event);
  // `changed` is true if the VMs of this node may have changed since the last call. Otherwise the
  // cost depends only on the open operations and on the entries that are not yet logged.
  void reconcile(StepContext& context, bool changed);

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.watches_, s.unlogged_, s.releasing_, s.results_);
  }

 private:
  struct Watch {
    Generation generation;
    std::optional<DiskStatuses> observed;

    template <class Self, class F>
    static void fields(Self& s, F&& f) {
      f(s.generation, s.observed);
    }
  };

  void update_watches(StepContext& context);
  void report_statuses(StepContext& context);
  void release_locks(StepContext& context);
  void report_releases(StepContext& context);

  std::map<VmId, Watch> watches_;
  bool unlogged_ = false;                  // an observation may differ from the log
  std::map<VmId, Generation> releasing_;   // the VmDisks::generation whose locks were requested
  std::map<VmId, LocksReleased> results_;  // not yet logged
};

}  // namespace clusterd

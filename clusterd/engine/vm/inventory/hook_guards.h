// HookGuards tracks the files that mark VMs as protected. The libvirt hook rejects the start of a
// protected VM unless there is a grant: a file that names the one operation that may start it
// (R23).
#pragma once

#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"

namespace clusterd {

class HookGuards {
 public:
  HookGuards() = default;
  // `on_disk` are the VMs whose file exists when the daemon starts with `state`.
  HookGuards(std::set<VmId> on_disk, const ClusterState& state);

  // Emits Protect for each VM of the state that has no file yet. Call it before the log is flushed
  // to disk: the file is then durable before the entry that declares the VM, so the VM cannot start
  // anywhere until every synced member protects it. The first call examines all VMs, and later
  // ones only those in `changed`. Returns whether it has emitted any.
  bool protect_new_vms(StepContext& context, const VmScope& changed);

  // Returns every VM that may have run on this node since the daemon started, deleted ones too.
  [[nodiscard]] const std::set<VmId>& ever_protected() const { return ever_protected_; }

  CLUSTERD_FIELDS(s.protected_, s.ever_protected_, s.unexamined_);

 private:
  std::set<VmId> protected_;  // VMs whose file was found or requested
  std::set<VmId> ever_protected_;
  VmScope unexamined_ = VmScope::all();
};

}  // namespace clusterd

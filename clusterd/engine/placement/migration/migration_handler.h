// MigrationHandler executes this node's part in a live migration (R24). The target first admits the
// guest: it makes its libvirt hook accept the domain, and logs AdmitVm. The source then copies the
// guest, and the target resumes or destroys its copy.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/placement/migration/copy_watch.h"
#include "clusterd/engine/vm/lifecycle/vm_executor.h"

namespace clusterd {

class MigrationHandler final : public VmOperationHandler {
 public:
  // Registers itself with the executor for all phases of a migration.
  MigrationHandler(VmExecutor& executor, const DomainCache& domains, const HealthMonitor& health);
  MigrationHandler(const MigrationHandler&) = delete;
  MigrationHandler& operator=(const MigrationHandler&) = delete;

  // Watches the progress that the local libvirt reports, and forwards it to the group for display.
  void on(StepContext& context, const CopyProgress& event);
  // Stores progress from the group. Returns false unless `sender` is executing that migration.
  [[nodiscard]] bool on(StepContext& context, NodeId sender, const CopyProgress& progress);
  // Cancels the outgoing migrations of a node without quorum. Their copies could not be resumed, so
  // the guests keep running here.
  void cancel_without_quorum(StepContext& context);

  // Brings exiting() up to date. Call it before the executor forgets the closed operations.
  void follow_exits();

  [[nodiscard]] const std::map<VmId, CopyProgress>& progress() const { return progress_; }
  // Returns the VMs that have migrated away, and whose QEMU may still have their disks open here.
  [[nodiscard]] const std::set<VmId>& exiting() const { return exiting_; }

  void dispatch(StepContext& context, const VmId& id, const VmState& vm,
                const VmOperation& operation) override;
  [[nodiscard]] std::optional<Outcome> outcome_of(const LocalVmOperation& local,
                                                  DomainState found) const override;
  bool retry(StepContext& context, const OpId& op, const LocalVmOperation& local) override;

  CLUSTERD_FIELDS(s.progress_, s.watches_, s.exiting_);

 private:
  void begin_copy(StepContext& context, const VmId& id, const VmState& vm);
  void supervise_copy(StepContext& context, const VmState& vm);
  void admit(StepContext& context, const VmId& id, const VmOperation& operation);

  VmExecutor& executor_;
  const DomainCache& domains_;
  const HealthMonitor& health_;
  std::map<VmId, CopyProgress> progress_;
  std::map<OpId, CopyWatch> watches_;  // of the copies that this daemon has begun
  std::set<VmId> exiting_;
};

}  // namespace clusterd

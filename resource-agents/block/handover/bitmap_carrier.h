// BitmapCarrier: runs the steps of handover.h on a thread of their own, so that an operation waits
// for them only briefly (D7). Steps that are late stay correct. Thread-safe.
#pragma once

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>

#include "resource-agents/block/handover/handover.h"
#include "resource-agents/block/job/job_runner.h"
#include "resource-agents/libvirt/operations/change_carrier.h"

namespace clusterd::block {

class BitmapCarrier final : public libvirt::ChangeCarrier {
 public:
  // Call this before the first operation. The runner itself needs the hypervisor.
  void use(const std::shared_ptr<JobRunner>& runner) { runner_ = runner; }
  // A failed write can change a part of a disk, but QEMU does not mirror it. This discards the
  // record that is being made for the VM.
  void on_io_error(VmId vm);
  // libvirt does not repeat the I/O errors that occur while the connection is down. A record
  // therefore counts only if the connection was up during its whole operation.
  void on_event_connection(bool up) override;
  // An operation can return before its I/O errors are reported. This event follows all of them, so
  // a record counts only after it, and only if the guest has shut down or migrated.
  void on_domain_stopped(VmId vm, StopCause cause) override;

  VmOperationEnded around(const DispatchStop& request, const Perform& perform) override;
  VmOperationEnded around(const DispatchMigration& request, const Perform& perform) override;
  VmOperationEnded around(const DispatchStart& request, const Perform& perform) override;
  VmOperationEnded around(const FinishMigration& request, const Perform& perform) override;

 private:
  class Rendezvous;
  enum class Writes { unproven, all_mirrored, may_be_missing };
  using Steps = std::function<Status(JobRunner&, libvirt::Session&, Rendezvous&)>;

  [[nodiscard]] VmOperationEnded hand_over(VmId vm, QemuEnd end, const Perform& perform);
  [[nodiscard]] VmOperationEnded run_beside(VmId vm, const Steps& steps, const Perform& perform);

  std::weak_ptr<JobRunner> runner_;
  std::mutex mutex_;
  bool receives_events_ = false;
  std::map<VmId, Writes> writes_;  // of the VMs that are being stopped or migrated
  std::condition_variable writes_changed_;
  std::map<VmId, libvirt::Clock::time_point> silent_until_;  // QEMU may hold back an I/O error
};

}  // namespace clusterd::block

// ChangeCarrier: carries the dirty bitmaps that an image cannot store from one QEMU process to the
// next. The block layer implements it.
#pragma once

#include <functional>

#include "clusterd/model/outcome.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd::libvirt {

// Each function calls `perform` once, and returns its result. It waits at most two seconds before
// and after that call, whatever QEMU and the storage do. A failure costs only the record.
class ChangeCarrier {
 public:
  using Perform = std::function<VmOperationEnded()>;

  virtual ~ChangeCarrier() = default;
  // Reports whether libvirt's events are being received. They are not until the first call. Must
  // not block.
  virtual void on_event_connection(bool up) = 0;
  // Reports libvirt's event for the end of the VM's QEMU process. Must not block.
  virtual void on_domain_stopped(VmId vm, StopCause cause) = 0;
  // These add the change record to the result.
  [[nodiscard]] virtual VmOperationEnded around(const DispatchStop&, const Perform& perform) = 0;
  [[nodiscard]] virtual VmOperationEnded around(const DispatchMigration&,
                                                const Perform& perform) = 0;
  // These give the request's record to the new QEMU process.
  [[nodiscard]] virtual VmOperationEnded around(const DispatchStart&, const Perform& perform) = 0;
  [[nodiscard]] virtual VmOperationEnded around(const FinishMigration&, const Perform& perform) = 0;
};

}  // namespace clusterd::libvirt

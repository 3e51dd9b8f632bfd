// PairDriver: does everything for the pairs of fault-tolerant VMs that libvirt has no API for.
// resource-agents/colo implements it. model/vm/fault_tolerance.h describes the requests.
#pragma once

#include <functional>
#include <string>

#include "clusterd/model/vm/fault_tolerance.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/firmware/firmware_keys.h"

namespace clusterd::libvirt {

// All functions are thread-safe. They may block unless their comment denies that, so they run on
// a worker thread.
class PairDriver {
 public:
  // These two must stay callable after the hypervisor has been destroyed.
  struct Callbacks {
    std::function<void(ReportPair)> report;
    std::function<Result<firmware::KeyRing>()> keys;
  };
  // Creates a paused, transient domain from the XML.
  using CreateDomain = std::function<Status(const std::string& xml)>;

  virtual ~PairDriver() = default;

  // Creates the disk copy and the domain, and returns where that listens. `xml` is that of the
  // primary. After a failure, either may remain until the VM is stopped on this node.
  [[nodiscard]] virtual Result<SecondaryEndpoint> start_secondary(Session& session,
                                                                  const StartSecondary& request,
                                                                  const std::string& xml,
                                                                  const CreateDomain& create,
                                                                  const Callbacks& callbacks) = 0;
  // Makes the secondary with this live XML continue the guest (F4). A repetition completes an
  // attempt that was interrupted. After a failure, the caller must destroy the domain.
  [[nodiscard]] virtual Status take_over(Session& session, VmId vm, const std::string& name,
                                         const std::string& xml) = 0;

  // Does not block.
  virtual void control_primary(const ControlPrimary& request, Callbacks callbacks) = 0;
  // Kills the primary as soon as its secondary has confirmed another checkpoint. Fails, and leaves
  // it running, if that does not happen within seconds. Also fails, without replacing it, if there
  // has been a request for a log entry after the operation `handover`, whose secondary is void
  // then.
  [[nodiscard]] virtual Status end_primary(VmId vm, const std::string& name, OpId handover) = 0;
  // Returns whether the guest has panicked in this run. A checkpoint hides that from libvirt.
  [[nodiscard]] virtual bool has_panicked(VmId vm) const = 0;

  // Removes the copies that the secondaries before the operation `start` have left beside the disks
  // in `xml`. Fails if one remains. A call that has hung spares the secondaries of a later run.
  [[nodiscard]] virtual Status remove_copies(Session& session, VmId vm, OpId start,
                                             const std::string& xml) = 0;
  // Waits up to three seconds until no checkpoint pauses the guest, which would miss a request to
  // shut down.
  virtual void await_disconnection(VmId vm) = 0;
  // Call this when the VM is absent after a stop. Removes the copy of its secondary on this node in
  // the background.
  virtual void on_stopped(VmId vm) = 0;
  // Ends all requests. It does not wait for them, and changes no QEMU.
  virtual void close() = 0;
};

}  // namespace clusterd::libvirt

// Starts and stops a domain, on a worker thread. The caller handles a result that comes too late.
#pragma once

#include "clusterd/model/vm/vm.h"
#include "resource-agents/libvirt/connection/shared_state.h"
#include "resource-agents/libvirt/connection/worker_pool.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/operations/pair_driver.h"
#include "resource-agents/libvirt/stores/firmware_store.h"
#include "resource-agents/libvirt/stores/snapshot_store.h"

namespace clusterd::libvirt {

struct OperationContext {
  Grants& grants;
  StopWaiter& stops;
  const AgentCache& agents;
  const Ticket& ticket;  // once it is claimed, the deadline has passed and no new step may begin
  FirmwareStore& firmware;
  SnapshotStore& snapshots;
  PairDriver* pairs = nullptr;
};

// Restores the firmware state, issues a grant, which lets the start pass the libvirt hook, creates
// the domain and revokes the grant. After an error, a query of the domain determines the outcome.
[[nodiscard]] VmOperationEnded perform_start(Session& session, const OperationContext& context,
                                             const DispatchStart& request,
                                             Clock::time_point deadline);

// Makes QEMU send broadcasts from the MAC address of each network interface for the next 40
// seconds, so that switches learn the guest's port even if the guest sends nothing. Succeeds if the
// domain has ended meanwhile. Fails if libvirt or QEMU rejects the command.
[[nodiscard]] Status announce_guest(Session& session, VmId vm, Clock::time_point deadline);

// Requests a shutdown, waits, and then destroys the domain. A query of the domain determines the
// outcome. The guest is not destroyed if its shutdown time was cut short, either because the stop
// waited too long for a thread or because the daemon is exiting. StopWaiter::skip() ends
// the wait, and the guest is then destroyed. With `request.kill`, QEMU is killed before that.
[[nodiscard]] VmOperationEnded perform_stop(Session& session, const OperationContext& context,
                                            const DispatchStop& request,
                                            Clock::time_point deadline);

}  // namespace clusterd::libvirt

// Hypervisor: starts, stops, migrates and queries the VMs on this node. No call waits for libvirt;
// results arrive as events. The model headers describe each request.
#pragma once

#include <set>
#include <variant>

#include "clusterd/base/result.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/model/vm/fault_tolerance.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/model/vm/health.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/model/vm/reconfiguration.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd {

using HypervisorEvent =
    std::variant<VmOperationEnded, DomainQueried, DomainsListed, DomainChanged,
                 HypervisorConnection, GuestResumed, GuestRebooted, CopyProgress, FirmwareCaptured,
                 FirmwareChanged, FirmwareKeysChanged, ReconfigurationEnded, ReportPair,
                 DiagnosticsSaved>;

// How long a stop waits for the diagnostics of its guest, not counting a memory dump. Diagnostics
// that take longer are omitted.
inline constexpr Duration kDiagnosticsTimeout{4000};

class Hypervisor {
 public:
  virtual ~Hypervisor() = default;

  // Writes the grant, a file that makes the libvirt hook allow this start, and creates a transient
  // domain, which libvirt never autostarts. Posts VmOperationEnded with `done` (the domain is
  // active), `failed_without_effect` (the grant was revoked and the domain then found absent), or
  // `unknown` after the request's timeout.
  virtual void start(const DispatchStart& request) = 0;
  // Saves the requested diagnostics, shuts the guest down, destroys it and queries the domain. The
  // time for diagnostics is added to the request's timeout. Posts VmOperationEnded with `done` (the
  // domain was found absent) or `unknown` (libvirt did not respond in time).
  virtual void stop(const DispatchStop& request) = 0;
  // Makes that stop destroy the guest without further waiting, even if the stop is still queued.
  // It affects no other operation, and posts nothing.
  virtual void skip_shutdown(const SkipShutdown& request) = 0;
  // Posts GuestResumed, which is delayed if libvirt hangs.
  virtual void resume(const ResumeGuest& request) = 0;
  // Posts exactly one DiagnosticsSaved, at the latest after kDiagnosticsTimeout.
  virtual void save_diagnostics(const SaveDiagnostics& request) = 0;
  // Makes no call to libvirt. A failure is only logged.
  virtual void unblock(const UnblockLibvirt& request) = 0;
  // Posts exactly one ReconfigurationEnded, at the latest after the request's timeout. It does not
  // delay a stop.
  virtual void reconfigure(const DispatchReconfiguration& request) = 0;
  // A migration has no timeout: it runs until it completes, fails or is cancelled. The result is
  // `unknown` if libvirt does not report how it ended.
  virtual void migrate(const DispatchMigration& request) = 0;
  virtual void cancel(const CancelMigration& request) = 0;
  virtual void finish_migration(const FinishMigration& request) = 0;
  // These two post ReportPair.
  virtual void start_secondary(const StartSecondary& request) = 0;
  virtual void control_primary(const ControlPrimary& request) = 0;
  // After this returns, the libvirt hook accepts the incoming migration. After an error, the hook
  // rejects it.
  [[nodiscard]] virtual Status admit(const AdmitMigration& request) = 0;
  // Each of these three posts exactly one reply.
  virtual void revoke_and_query(const RevokeAndQuery& request) = 0;
  virtual void query(const QueryDomain& request) = 0;
  virtual void list(const ListDomains& request) = 0;
  // Posts exactly one FirmwareCaptured, with a problem if the files cannot be read in time.
  virtual void capture_firmware(const CaptureFirmware& request) = 0;
  virtual void forget_firmware(const ForgetFirmware& request) = 0;
  // Writes to the disk in the background, in the order of the requests. A failure is only logged.
  virtual void keep_devices(const KeepDevices& request) = 0;
  virtual void update_departure(const UpdateDeparture& request) = 0;
  // Registers the VM with the libvirt hook, without blocking. The registration is durable before
  // any later Store::sync() or Store::install() succeeds (R23).
  virtual void protect(VmId vm) = 0;
  // Returns the VMs that are registered with this node's hook.
  [[nodiscard]] virtual std::set<VmId> protected_vms() const = 0;
};

}  // namespace clusterd

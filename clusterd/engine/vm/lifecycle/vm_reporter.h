// VmReporter keeps the replicated state informed about the domains and the host facts of this node.
// It is level-triggered (R7): it proposes whatever differs from the replica until the two agree.
#pragma once

#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/devices/device_tracker.h"
#include "clusterd/engine/vm/firmware/firmware_tracker.h"
#include "clusterd/engine/vm/health/health_monitor.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"
#include "clusterd/engine/vm/lifecycle/departure_tracker.h"

namespace clusterd {

class VmReporter {
 public:
  VmReporter(DomainCache& domains, const HealthMonitor& health, FirmwareTracker& firmware)
      : domains_(domains), health_(health), firmware_(firmware) {}

  // Makes the next reconcile() compare the host facts, and the VMs on which the replica did not yet
  // agree with this node.
  void mark_dirty() { dirty_ = true; }
  // Makes it also compare these VMs, which have changed in the replica, the cache or their health.
  void on_changed(const VmScope& vms);
  // Returns the VMs that have changed since the last reconcile() of a synced daemon.
  [[nodiscard]] const VmScope& changed() const { return changed_; }
  // The inventory, with which the node begins to accept VMs, is completed only if `may_accept_vms`.
  void reconcile(StepContext& context, bool may_accept_vms = true);

  CLUSTERD_FIELDS(s.dirty_, s.resend_at_, s.devices_, s.changed_, s.unsettled_, s.departures_);

 private:
  enum class Progress {
    agreed,    // nothing is to be reported until the VM changes
    reported,  // a report is on its way
    absent,    // the VM belongs into a ReportAbsent
    waiting,   // the cached state is too old to be reported, or the report must wait
  };

  [[nodiscard]] Progress report_vm(StepContext& context, const ReplicaIndex::Vm& vm,
                                   const CachedDomain& domain);
  void propose(StepContext& context, Body report);
  [[nodiscard]] ReportVm build_report(const ClusterState& state, const ReplicaIndex::Vm& vm,
                                      const CachedDomain& domain) const;
  void report_facts(StepContext& context, bool all_vms_reported);

  DomainCache& domains_;
  const HealthMonitor& health_;
  FirmwareTracker& firmware_;
  DeviceTracker devices_{domains_};
  DepartureTracker departures_{domains_};
  bool dirty_ = true;
  std::optional<Instant> resend_at_;
  VmScope changed_ = VmScope::all();
  VmScope unsettled_;  // their last Progress was not `agreed`
};

}  // namespace clusterd

// VmReporter keeps the replicated state informed about the domains and the host facts of this node.
// It is level-triggered (R7): it proposes whatever differs from the replica until the two agree.
#pragma once

#include <optional>

#include "clusterd/engine/core/step_context.h"
#include "clusterd/engine/definition/device_tracker.h"
#include "clusterd/engine/firmware/firmware_tracker.h"
#include "clusterd/engine/health/health_monitor.h"
#include "clusterd/engine/inventory/domain_cache.h"

namespace clusterd {

class VmReporter {
 public:
  VmReporter(DomainCache& domains, const HealthMonitor& health, FirmwareTracker& firmware)
      : domains_(domains), health_(health), firmware_(firmware) {}

  // Makes the next reconcile() compare all VMs.
  void mark_dirty() { dirty_ = true; }
  [[nodiscard]] bool is_dirty() const { return dirty_; }
  // Call this after an entry that changed only the VM `id`, which must exist. Most such entries
  // concern another node, and then cost this one no comparison.
  void on_vm_changed(StepContext& context, const VmId& id);
  // The inventory, with which the node begins to accept VMs, is completed only if `may_accept_vms`.
  void reconcile(StepContext& context, bool may_accept_vms = true);

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.dirty_, s.resend_at_, s.devices_);
  }

 private:
  // Returns false if the cached state is too old to be reported, or the report must wait.
  [[nodiscard]] bool report_vm(StepContext& context, const ReplicaIndex::Vm& vm,
                               const CachedDomain& domain);
  [[nodiscard]] ReportVm build_report(const ClusterState& state, const ReplicaIndex::Vm& vm,
                                      const CachedDomain& domain) const;
  void report_facts(StepContext& context, bool all_vms_reported);

  DomainCache& domains_;
  const HealthMonitor& health_;
  FirmwareTracker& firmware_;
  DeviceTracker devices_{domains_};
  bool dirty_ = true;
  std::optional<Instant> resend_at_;
};

}  // namespace clusterd

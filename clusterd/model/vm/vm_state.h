// The replicated state of one VM.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/large_struct.h"
#include "clusterd/model/cause.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/data/site_state.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/disk_record.h"
#include "clusterd/model/vm/fault_tolerance.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/model/vm/guest_record.h"
#include "clusterd/model/vm/hold.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/model/vm/reconfiguration.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd {

// What keeps a VM from running, whatever its declaration and the operator's commands require.
struct Restraints {
  bool parked = false;  // stopped by `cluster shutdown`, until `cluster start`
  PlanGate plan = PlanGate::open;
  // Set by `vm stop --force`: the stop does not wait for the guest. It is cleared when the VM has
  // stopped, and when another command or a declaration replaces that command.
  bool forced_off = false;

  CLUSTERD_FIELDS(s.parked, s.plan, s.forced_off);
  friend bool operator==(const Restraints&, const Restraints&) = default;
};

struct VmState {
  std::string name;  // only a label: the UUID identifies the VM
  Generation generation;
  std::map<NodeBoot, ObservedState> holders;
  // Nodes that have not yet reported whether they run this newly declared VM. It may start when
  // each of them has reported or cannot be running it (see missing_report).
  IdSet<NodeId> awaiting;
  std::optional<VmOperation> operation;
  // Set by `vm start|stop|manage|unmanage`. Overrides `declared` until the declaration changes.
  std::optional<DesiredState> commanded;
  DesiredState declared = DesiredState::running;
  bool restart_requested = false;
  bool guest_off = false;             // the guest shut itself down, and stays off until `vm start`
  bool tombstone = false;             // deleted, but a node may still run it (R25)
  Resources size;                     // counted on every holder, even for a tombstone
  Cause next_cause = Cause::desired;  // the cause of the next start
  // When the VM last became due to start or stop. The `start_after` timeout counts from here.
  ClusterTime eligible_since;
  std::optional<NodeBoot> last_host;  // where it last ran
  std::uint64_t failover = 0;         // the failover record of its recovery; 0: none
  FailureRecord failures;
  std::uint32_t stops_failed = 0;  // consecutive
  ClusterTime next_stop;           // the earliest time of the next attempt to stop it
  MigrationState migration;
  Restraints restraints;
  VmDefinition definition;
  // The pending cleanup of a failed migration whose guest stayed on the source. The executor has a
  // paused copy that has never run and never will, so it is not a holder.
  std::optional<VmOperation> stale_target;
  std::optional<Hold> hold;  // it may run outside the cluster; only `vm release` clears this
  FirmwareState firmware;
  VmReadiness readiness;
  DiskRecord disks;
  LiveChanges live;
  std::optional<FaultTolerance> fault_tolerance;  // nullopt: it is and was an ordinary VM
  GuestRecord guest;

  CLUSTERD_FIELDS(s.name, s.generation, s.holders, s.awaiting, s.operation, s.commanded, s.declared,
                  s.restart_requested, s.guest_off, s.tombstone, s.size, s.next_cause,
                  s.eligible_since, s.last_host, s.failover, s.failures, s.stops_failed,
                  s.next_stop, s.migration, s.restraints, s.definition, s.stale_target, s.hold,
                  s.firmware, s.readiness, s.disks, s.live, s.fault_tolerance, s.guest);
  static constexpr std::size_t known_at(std::uint32_t level) {
    return level < 3 ? 27 : level < kGuestRecordLevel ? 28 : 29;
  }
  CLUSTERD_LARGE_STRUCT(VmState);
};

// Returns whether the current run of the VM can have a secondary.
[[nodiscard]] inline bool is_replicable(const VmState& vm) {
  return vm.fault_tolerance && vm.fault_tolerance->run;
}

// Returns the VM's secondary in any phase, or nullptr.
[[nodiscard]] inline const Secondary* secondary_of(const VmState& vm) {
  const auto& record = vm.fault_tolerance;
  return record && record->secondary ? &*record->secondary : nullptr;
}

// Returns the state that an operator commanded, or else the declared state. A tombstone is
// unmanaged. While the cluster is shut down, `running` becomes `stopped`. So does every state while
// the VM's recovery plan does not allow it to run at this site.
[[nodiscard]] inline DesiredState desired(const VmState& vm) {
  if (vm.tombstone) return DesiredState::unmanaged;
  if (vm.restraints.plan >= PlanGate::closed) return DesiredState::stopped;
  const DesiredState wanted = vm.commanded.value_or(vm.declared);
  return vm.restraints.parked && wanted == DesiredState::running ? DesiredState::stopped : wanted;
}

// Returns true if the desired state is `running`, the guest has not shut itself down, and the VM is
// not held after an external migration (hold.h).
[[nodiscard]] inline bool should_run(const VmState& vm) {
  return desired(vm) == DesiredState::running && !vm.guest_off && !vm.hold;
}

}  // namespace clusterd

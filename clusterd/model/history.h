// The event history and the records of failovers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cause.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/vm/recovery.h"

namespace clusterd {

enum class EventKind : std::uint8_t {
  cluster_created,
  view_installed,
  node_joined,
  node_lost,
  node_left,
  node_daemon_down,
  node_demoted,
  fence_started,
  fence_failed,
  node_dead,
  power_on,
  vm_starting,
  vm_running,
  vm_stopping,
  vm_stopped,
  vm_failed,
  vm_guest_off,
  vm_unexpected,
  vm_duplicate,
  guest_agent_up,
  configuration,
  command,
  fence_device,
  alarm,
  failover_done,
  vm_unhealthy,
  vm_healthy,
  vm_rebooted,
  migration_started,
  migration_completed,
  migration_failed,
  watchdog,
  vm_diagnostics,
  storage,
  vm_held,
  backup,
  backup_failed,
  restore_completed,
  restore_failed,
  site,
  condition,
  fault_tolerance,
};
constexpr EventKind enum_last(EventKind) {
  return EventKind::fault_tolerance;
}

struct HistoryEvent {
  std::uint64_t sequence = 0;
  ClusterTime at;
  EventKind kind = EventKind::alarm;
  std::optional<NodeId> node;
  std::optional<VmId> vm;
  Notice notice;
  std::optional<Cause> cause;  // vm_starting: of the start; vm_failed: of the stop, if any
  FlatMap<std::string, Outcome> devices;  // node_dead, fence_failed: the outcome by fence device
  std::string by;                         // the user and node of a command, such as "alice on n1"
  std::optional<ClusterTime>
      wall{};  // what the nodes' clocks showed at `at`, if that differs (R15)

  // Returns the time that users see, and by which they select events.
  [[nodiscard]] ClusterTime date() const { return wall.value_or(at); }
  // Returns a copy for a report, in which `at` is date().
  [[nodiscard]] HistoryEvent dated() const {
    HistoryEvent copy = *this;
    copy.at = date();
    return copy;
  }

  CLUSTERD_FIELDS(s.sequence, s.at, s.kind, s.node, s.vm, s.notice, s.cause, s.devices, s.by,
                  s.wall);
  friend bool operator==(const HistoryEvent&, const HistoryEvent&) = default;
};

// A name that a VM has given up. The archive of the history has its earlier events under it.
struct FormerName {
  VmId vm;
  std::string name;
  std::uint64_t until = 0;  // the sequence number of the first event under the next name

  CLUSTERD_FIELDS(s.vm, s.name, s.until);
  friend bool operator==(const FormerName&, const FormerName&) = default;
};
inline constexpr std::size_t kFormerNamesLimit = 1000;

// The recovery of one VM in a failover. A field is nullopt until its phase is reached.
struct VmRecovery {
  NodeBoot from;
  std::optional<NodeId> to;
  std::optional<ClusterTime> planned;
  std::optional<ClusterTime> active;           // its new node reported it as active
  std::optional<ClusterTime> create_returned;  // libvirt's create call returned
  std::optional<ClusterTime> agent;            // its guest agent responded
  std::uint32_t migrations = 0;                // of other VMs, begun to make room for it
  GuestRecovery guest{};

  CLUSTERD_FIELDS(s.from, s.to, s.planned, s.active, s.create_returned, s.agent, s.migrations,
                  s.guest);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 7 : 8; }
  friend bool operator==(const VmRecovery&, const VmRecovery&) = default;
};

// docs/reference/api.md defines the phases of a failover. Their durations are counted from `ring`.
struct FailoverRecord {
  std::uint64_t id = 0;
  Epoch epoch;
  ClusterTime ring;  // when the coordinator saw the new Corosync membership
  ClusterTime view_installed;
  FlatMap<NodeId, std::optional<ClusterTime>> fenced;  // when each lost node was confirmed dead
  FlatMap<NodeId, Notice> confirmation;                // how it was confirmed dead
  FlatMap<VmId, VmRecovery> vms;
  FlatMap<VmId, std::string> names;
  NodeId coordinator;
  bool done = false;                // no VM is down, or silent within its boot_grace
  FlatMap<NodeId, Notice> cut_off;  // lost nodes that were still alive, and the evidence for that
  // When the power pre-check (R18) found a lost node off. This is usually before `ring`.
  FlatMap<NodeId, ClusterTime> found_off;
  std::optional<ClusterTime> wall{};  // what the nodes' clocks showed at `ring`, if that differs
  // Set if only satellites were lost: the longest time from their failure to `ring`, which is then
  // the time of the loss. It replaces the detection time of Corosync.
  std::optional<Duration> detection{};

  // Returns the time of `ring` that users see.
  [[nodiscard]] ClusterTime date() const { return wall.value_or(ring); }

  CLUSTERD_FIELDS(s.id, s.epoch, s.ring, s.view_installed, s.fenced, s.confirmation, s.vms, s.names,
                  s.coordinator, s.done, s.cut_off, s.found_off, s.wall, s.detection);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 3 ? 13 : 14; }
  friend bool operator==(const FailoverRecord&, const FailoverRecord&) = default;
};

}  // namespace clusterd

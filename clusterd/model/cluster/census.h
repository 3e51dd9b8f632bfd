// A census counts the guests of a node whose daemon is down (protocol rule R22): state, log entry,
// event and request. clusterd-heartbeat on that node takes it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The feature level of the census, and of `on_daemon_death: auto`.
inline constexpr std::uint32_t kCensusLevel = 4;
inline constexpr std::size_t kMaxCensusVms = 1024;  // in each set of a census

// What a fence of a node would interrupt.
struct Census {
  // QEMU processes whose guest has not crashed, and guests that have left by an external migration.
  std::uint32_t guests = 0;
  FlatSet<VmId> paused{};       // those of the processes that libvirt has paused
  FlatSet<VmId> powered_off{};  // the VMs that have no process because their guests have shut down
  bool stopped = false;         // the daemon's service was stopped, so nothing tries to restart it
  bool upgrading = false;       // packages are being installed
  // The `down_since` of a DaemonOutage. At some time after that, no process of the daemon was left,
  // and the kernel has since written all that they had left in its cache (D6).
  std::optional<ClusterTime> writers_ended{};

  CLUSTERD_FIELDS(s.guests, s.paused, s.powered_off, s.stopped, s.upgrading, s.writers_ended);
  friend bool operator==(const Census&, const Census&) = default;
};

// The latest census of a node since its daemon went down.
struct CensusRecord {
  Census found;
  ClusterTime asked;  // the census was taken after this time
  ClusterTime since;  // when this result was first logged

  CLUSTERD_FIELDS(s.found, s.asked, s.since);
  friend bool operator==(const CensusRecord&, const CensusRecord&) = default;
};

// One uninterrupted absence of the daemon of a receiving node.
struct DaemonOutage {
  MachineId machine;  // another machine with the same node id must not reply for this one
  ClusterTime down_since;

  CLUSTERD_FIELDS(s.machine, s.down_since);
};

// Asks a node for a census. The port posts ReportCensus if the node replies, and otherwise nothing.
struct TakeCensus {
  NodeId node;
  ClusterTime asked;
  std::optional<DaemonOutage> outage{};  // also asks for Census::writers_ended

  CLUSTERD_FIELDS(s.node, s.asked, s.outage);
};

// Event and log entry with the reply to a TakeCensus.
struct ReportCensus {
  NodeId node;
  ClusterTime asked;
  Census found;

  CLUSTERD_FIELDS(s.node, s.asked, s.found);
};

}  // namespace clusterd

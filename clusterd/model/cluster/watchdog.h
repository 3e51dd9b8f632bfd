// Self-fencing by watchdog (protocol rule R20): state, messages, event and requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The paths outside Corosync's ring on which enough nodes acknowledge a node's pings to renew its
// lease. Neither needs a daemon.
struct LeasePaths {
  bool network = false;  // datagrams on Corosync's links
  bool storage = false;  // the slots of the storage heartbeats

  CLUSTERD_FIELDS(s.network, s.storage);
  friend bool operator==(const LeasePaths&, const LeasePaths&) = default;
};

// The state of a node's watchdog, as that node reported it. The watchdog is fed only during a
// lease, which is renewed whenever enough nodes acknowledge a ping (R20).
struct WatchdogStatus {
  BootId boot;
  bool armed = false;  // it resets the node unless half of the nodes acknowledge the node's pings
  // The largest values that this boot has reported. A lease from an earlier report may still run.
  Duration lease{0};
  Duration timeout{0};
  std::uint32_t nodes = 0;  // cluster size; half of it, counting this node, renews the lease
  std::string device;       // the driver's name for the device
  std::string unsafe;       // why the device may fail to reset the node; empty if it is reliable
  std::optional<Notice> problem;  // why it is not armed although the configuration requires it
  std::string last_reset;  // the time and cause of the last watchdog reset; empty if there was none
  std::uint64_t serial = 0;   // the sender's sequence number for this report
  LogIndex at;                // the log entry of this report
  bool in_use = false;        // the device is open, or may be opened without a further report
  LeasePaths paths{};         // all false unless it is armed
  bool missed_reset = false;  // `last_reset` was in software, because the hardware did not fire

  CLUSTERD_FIELDS(s.boot, s.armed, s.lease, s.timeout, s.nodes, s.device, s.unsafe, s.problem,
                  s.last_reset, s.serial, s.at, s.in_use, s.paths, s.missed_reset);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 13 : 14; }
  friend bool operator==(const WatchdogStatus&, const WatchdogStatus&) = default;
};

// Acknowledges the latest ping that the sender has received from one node.
struct ReceivedPing {
  BootId boot;
  std::uint64_t sent = 0;

  CLUSTERD_FIELDS(s.boot, s.sent);
  friend bool operator==(const ReceivedPing&, const ReceivedPing&) = default;
};

// Requests a renewal of the sender's lease and acknowledges the pings of other nodes (R20). Pings
// do not need an installed view. The pings of a boot that is confirmed dead are not acknowledged.
struct Ping {
  BootId boot;
  std::uint64_t sent = 0;  // the sender's clock in milliseconds, read before sending
  FlatMap<NodeId, ReceivedPing> received;

  CLUSTERD_FIELDS(s.boot, s.sent, s.received);
};

// Log entry with the sender's watchdog status. "Armed" is sent after the device is open, and "not
// armed" before it is closed, so that no node relies on a closed watchdog. `apply` sets
// `status.at`.
struct ReportWatchdog {
  WatchdogStatus status;

  CLUSTERD_FIELDS(s.status);
};

// Log entry: the sender has acknowledged no ping of this boot for the whole watchdog wait (R20).
// The coordinator sends a final entry with `agreed` after a majority has reported this and every
// synced member has applied those reports. A renewal needs half of the nodes, and thus one of that
// majority, so the lease has certainly ended.
struct WatchdogExpired {
  NodeBoot host;
  bool agreed = false;

  CLUSTERD_FIELDS(s.host, s.agreed);
};

// Event from the watchdog port, sent at startup and after every change.
struct WatchdogChanged {
  bool open = false;    // the watchdog resets this node after `until`
  Instant until;        // the last deadline that was set, possibly by an earlier daemon
  Duration lease{0};    // the lease length that was set with it
  Duration timeout{0};  // the timeout that the hardware reports
  std::string device;
  std::string unsafe;         // see WatchdogStatus
  std::string problem;        // why the device cannot be opened or fed
  std::string last_reset;     // see WatchdogStatus
  Duration ring{0};           // the longest time that Corosync needs to form a ring after a loss
  bool missed_reset = false;  // see WatchdogStatus

  CLUSTERD_FIELDS(s.open, s.until, s.lease, s.timeout, s.device, s.unsafe, s.problem, s.last_reset,
                  s.ring, s.missed_reset);
};

// Opens the watchdog if necessary and has it fed until `until`, even if this daemon exits. The port
// replies with WatchdogChanged when the device opens or fails to open.
struct RenewWatchdog {
  Instant until;
  Duration lease{0};    // passed on to the next daemon
  Duration timeout{0};  // the requested hardware timeout

  CLUSTERD_FIELDS(s.until, s.lease, s.timeout);
};

// Stops the watchdog without a reset. Issued only after a majority has "not armed" on disk.
struct CloseWatchdog {
  CLUSTERD_FIELDS();
};

// Configures this node's LeaseRenewer (lease_renewer.h). It applies until the next request, even if
// the daemon exits.
struct ConfigureRenewer {
  std::uint64_t serial = 0;  // differs between all requests, also those of different daemons
  NodeBoot self;
  Duration interval{0};                  // between two pings; with 0, the renewer does nothing
  Duration lease{0};                     // 0 keeps the length that an earlier request has set
  Duration storage_delay{0};             // see storage_delay() in watchdog_timing.h
  std::uint32_t nodes = 0;               // the cluster size; half of these nodes renew the lease
  FlatMap<NodeId, std::uint32_t> votes;  // only the acknowledgements of these nodes count
  FlatMap<NodeId, BootId> boots;         // only the pings of these boots are acknowledged
  FlatSet<NodeId> refused;               // no further ping of these nodes is acknowledged
  bool renews = true;                    // false lets this node's own lease expire

  CLUSTERD_FIELDS(s.serial, s.self, s.interval, s.lease, s.storage_delay, s.nodes, s.votes, s.boots,
                  s.refused, s.renews);
  friend bool operator==(const ConfigureRenewer&, const ConfigureRenewer&) = default;
};

// Event with the state of the LeaseRenewer. Sent after each request, and after a change.
struct RenewerReported {
  std::uint64_t serial = 0;  // of the request that is in force
  Instant until;             // the end of the lease that the renewer has obtained
  Instant started;           // an earlier renewer may have accepted pings until this time
  FlatMap<NodeId, Instant> accepted_at;  // when it last accepted a ping for acknowledgement
  LeasePaths paths;

  CLUSTERD_FIELDS(s.serial, s.until, s.started, s.accepted_at, s.paths);
  friend bool operator==(const RenewerReported&, const RenewerReported&) = default;
};

}  // namespace clusterd

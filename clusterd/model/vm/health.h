// Guest health checks: state, events and requests.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// Most of the checked guests that share a node, a `requires` entry or a profile failed together.
// The cause is probably what they share, so their restarts are suspended for a while
// (docs/design/health.md#guest-checks).
struct CorrelatedFailure {
  ClusterTime since;
  ClusterTime last;  // when the condition was last observed

  CLUSTERD_FIELDS(s.since, s.last);
  friend bool operator==(const CorrelatedFailure&, const CorrelatedFailure&) = default;
};

// `busy`: the agent does not respond, but the guest writes to its disks or sends packets. The fault
// is then in the agent, not in the guest.
// `unknown`: the node did not run the check, for example because the guest reports an address that
// must not be probed. GuestChecked::detail gives the reason. It never counts as a failure.
enum class CheckOutcome : std::uint8_t { passed, failed, busy, unknown };
constexpr CheckOutcome enum_last(CheckOutcome) {
  return CheckOutcome::unknown;
}

inline constexpr const char* kAgentCheck = "guest agent";  // not a valid probe name

// The result of one check. Every failure is reported, but only the first of consecutive successes,
// so that a healthy guest causes no events. A result that reveals nothing about the guest is not
// reported: the node was too busy to run the check in time, or the guest's file systems are frozen
// for a backup.
struct GuestChecked {
  VmId vm;
  std::uint64_t watch = 0;
  std::string check;  // name of the probe, or kAgentCheck
  CheckOutcome outcome = CheckOutcome::failed;
  std::string detail;
  // The probe failed without reaching the application, because it needs the guest agent or an
  // address from it. That suggests a hang only if the probe has passed since the guest booted.
  bool lacks_agent = false;

  CLUSTERD_FIELDS(s.vm, s.watch, s.check, s.outcome, s.detail, s.lacks_agent);
};

// Follows each failure of a check that has not passed in this watch.
struct GuestDisksSampled {
  VmId vm;
  std::uint64_t watch = 0;
  std::optional<std::uint64_t> requests;  // reads and writes since QEMU started; nullopt: unknown

  CLUSTERD_FIELDS(s.vm, s.watch, s.requests);
};

// A guest rebooted, or was reset by its watchdog, within the same QEMU process. It is also the log
// entry for a guest without declared checks; the health status of the others shows their reboots.
struct GuestRebooted {
  VmId vm;
  std::string reason;

  CLUSTERD_FIELDS(s.vm, s.reason);
};

// The repair command in a watched guest has finished or timed out.
struct GuestRepaired {
  VmId vm;
  std::uint64_t watch = 0;
  bool ok = false;
  std::string detail;

  CLUSTERD_FIELDS(s.vm, s.watch, s.ok, s.detail);
};

// Starts the checks of a guest that runs on this node, or restarts them if `watch` is new.
struct WatchGuest {
  VmId vm;
  std::string name;
  std::uint64_t watch = 0;  // identifies this run of checks; repeated in the events
  HealthPolicy policy;

  CLUSTERD_FIELDS(s.vm, s.name, s.watch, s.policy);
};

// Requests GuestAddressesChanged events for the rest of a watch.
struct TrackGuestAddresses {
  VmId vm;
  std::uint64_t watch = 0;

  CLUSTERD_FIELDS(s.vm, s.watch);
};

// The IP addresses that a guest agent reports. The list is empty if they are no longer known.
struct GuestAddressesChanged {
  VmId vm;
  std::uint64_t watch = 0;
  std::vector<std::string> addresses;

  CLUSTERD_FIELDS(s.vm, s.watch, s.addresses);
};

struct UnwatchGuest {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

// Lists the IP addresses and host names that are never probed, even if a guest agent reports them
// as its own. Replaces the previous list. Emitted before the first WatchGuest and after every
// change.
struct ExcludeFromProbes {
  std::set<std::string> nodes;
  std::set<std::string> fence_devices;

  CLUSTERD_FIELDS(s.nodes, s.fence_devices);
  friend bool operator==(const ExcludeFromProbes&, const ExcludeFromProbes&) = default;
};

// Runs the policy's repair command in a watched guest. The reply is GuestRepaired.
struct RepairGuest {
  VmId vm;
  std::uint64_t watch = 0;

  CLUSTERD_FIELDS(s.vm, s.watch);
};

// Runs a command in a guest through its agent, whether or not the guest is watched. The reply is
// GuestCommandEnded, which must arrive before the next request for the same VM.
struct RunInGuest {
  VmId vm;
  std::vector<std::string> command;
  Duration timeout{0};

  CLUSTERD_FIELDS(s.vm, s.command, s.timeout);
};

struct GuestCommandEnded {
  VmId vm;
  bool ok = false;
  std::string detail;

  CLUSTERD_FIELDS(s.vm, s.ok, s.detail);
};

// The diagnostics that a node saved of an unhealthy guest, or of one that did not come up.
struct SavedDiagnostics {
  std::string name;    // the time in UTC, such as 20261217T093807Z
  std::string reason;  // why they were saved, as stored on disk
  struct File {
    std::string name;
    std::uint64_t size = 0;  // bytes
    std::string path;        // on that node, if the file is too large to send; otherwise empty
  };
  std::vector<File> files;
};

}  // namespace clusterd

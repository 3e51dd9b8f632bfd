// Fencing (protocol rules R16 to R19): state, log entries, events and requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"

namespace clusterd {

enum class DeathCause : std::uint8_t {
  fenced,
  found_off,
  new_boot,
  operator_confirmation,
  watchdog
};
constexpr DeathCause enum_last(DeathCause) {
  return DeathCause::watchdog;
}

// Confirms that one boot of a node is dead. The confirmation is never withdrawn (R16).
struct Death {
  DeathCause cause = DeathCause::fenced;
  ClusterTime at;
  Notice detail;  // how the death was confirmed
  Epoch epoch;    // the epoch of the confirmation
  // The boot had announced an exit for its fence. It counts against the limits on fences, even if
  // its watchdog has ended it.
  bool announced = false;
  bool for_drill = false;  // a drill has caused it, so it counts against no limit

  CLUSTERD_FIELDS(s.cause, s.at, s.detail, s.epoch, s.announced, s.for_drill);
  friend bool operator==(const Death&, const Death&) = default;
};

// What earlier results of a fence device imply, in addition to its latest power status.
enum class DeviceHistory : std::uint8_t {
  none,
  was_on,     // the device does not respond now, and its last response was "on"
  untrusted,  // it reported a successful fence while the node stayed in the ring; `power` stays off
};
constexpr DeviceHistory enum_last(DeviceHistory) {
  return DeviceHistory::untrusted;
}

// The feature level that records DeviceAccess, and awaits a late power cut.
inline constexpr std::uint32_t kDeviceAccessLevel = 4;
inline constexpr std::size_t kMaxDeviceAddresses = 8;

// How a check has reached a fence device. A fence reaches it in the same way (R17).
struct DeviceAccess {
  std::vector<std::string> addresses{};  // of its host name; empty if it is declared without one
  std::uint32_t cipher = 0;              // the IPMI cipher suite; 0: as the options declare
  Duration query{0};                     // the time of one `status`; 0: not measured

  CLUSTERD_FIELDS(s.addresses, s.cipher, s.query);
  friend bool operator==(const DeviceAccess&, const DeviceAccess&) = default;
};

// The result of monitoring one fence device while its node is a member (R17). A failed query
// changes `power` only if two nodes, or all that can query it, have failed: the fault may be in one
// node's network path.
struct DeviceStatus {
  BootId boot;
  Power power = Power::unknown;
  ClusterTime at;              // when `power` was determined; zero if not yet for this boot
  DisplayText detail;          // the agent's error, if `power` is unknown
  Duration query_duration{0};  // the time to query all devices of the node; 0: never queried
  DeviceHistory history = DeviceHistory::none;
  FlatMap<NodeId, DisplayText> unreachable_from;  // nodes whose last query failed, with the error
  std::uint32_t recent_failures = 0;  // nodes added to `unreachable_from` since the last response
  // Set if the last fence with this device did not end with "off": the status that it ended with.
  // A reply to a query clears `unknown`, but not `on`. It does not affect the trust in "off".
  std::optional<Power> failed_fence{};
  // These survive a boot of the node, but not a change of the declaration or of the machine.
  DeviceIdentity identity{};
  Digest compared_with{};     // IdentityChecks::hosts of the last query
  bool has_switched = false;  // it has cut the power in a fence that confirmed a death
  DeviceAccess access{};      // from the last check to which it responded
  bool cuts_late = false;     // it has cut the power only some time after it reported "off"

  CLUSTERD_FIELDS(s.boot, s.power, s.at, s.detail, s.query_duration, s.history, s.unreachable_from,
                  s.recent_failures, s.failed_fence, s.identity, s.compared_with, s.has_switched,
                  s.access, s.cuts_late);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 9 : 14; }
  friend bool operator==(const DeviceStatus&, const DeviceStatus&) = default;
};

enum class PowerOpKind : std::uint8_t { fence, power_status, power_on };
constexpr PowerOpKind enum_last(PowerOpKind) {
  return PowerOpKind::power_on;
}

// A power operation in progress. Each node is the target of at most one.
struct PowerOperation {
  OpId id;
  PowerOpKind kind = PowerOpKind::power_status;
  NodeBoot target;
  NodeBoot executor;
  Incarnation executor_incarnation;
  ClusterTime since;
  // A provisional result has suspended the trust in the devices of this fence (R17).
  bool awaits_cut = false;

  CLUSTERD_FIELDS(s.id, s.kind, s.target, s.executor, s.executor_incarnation, s.since,
                  s.awaits_cut);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 6 : 7; }
  friend bool operator==(const PowerOperation&, const PowerOperation&) = default;
};

// The operator's latest command about the fence of a lost node.
enum class ManualFence : std::uint8_t {
  none,
  requested,  // `node fence`: overrides waiting times, fencing limits and `disarm`
  cancelled,  // no fence starts until an operator requests one
};
constexpr ManualFence enum_last(ManualFence) {
  return ManualFence::cancelled;
}

// A node that has left the ring and is not confirmed dead.
struct Loss {
  BootId boot;
  ClusterTime since;
  bool cold_start = false;  // already absent at a cold start: may be booting (startup_wait, R19)
  ManualFence manual = ManualFence::none;
  std::uint32_t attempts = 0;        // finished fence attempts
  std::uint32_t status_queries = 0;  // finished power status queries
  ClusterTime next_attempt;          // the earliest time for the next power operation
  Power last_status = Power::unknown;
  std::optional<Notice> last_failure;
  std::uint64_t failover = 0;   // the id of its FailoverRecord
  bool may_be_booting = false;  // startup_wait was restarted: see restart_startup_wait()
  // Members of this view that have logged WatchdogExpired for the node (R20).
  FlatSet<NodeId> watchdog_expired_on;
  LogIndex watchdog_expired_at;    // the entry that added the last of them
  bool shut_down_cleanly = false;  // it stopped cleanly and did not rejoin in time
  LogIndex at;                     // the entry that declared it lost
  // Nodes that were lost during a fence of this node that may have cut power, each with its
  // Loss::at. A miswired device may have powered off one of them instead of this node (R17).
  FlatMap<NodeId, LogIndex> lost_during_fence;
  // A node in `lost_during_fence` was confirmed dead, but not by its own fence devices. This node's
  // devices may be wired to that node, so their "off" confirms nothing.
  bool ambiguous = false;
  // The intent of the first fence that may have cut power without reporting "off". Its effect may
  // come at any later time, so that fence counts as lasting until the death is confirmed.
  std::optional<LogIndex> unclear_fence;
  // It stopped cleanly and was not found running afterwards, so it may be off on purpose.
  bool stays_off = false;

  CLUSTERD_FIELDS(s.boot, s.since, s.cold_start, s.manual, s.attempts, s.status_queries,
                  s.next_attempt, s.last_status, s.last_failure, s.failover, s.may_be_booting,
                  s.watchdog_expired_on, s.watchdog_expired_at, s.shut_down_cleanly, s.at,
                  s.lost_during_fence, s.ambiguous, s.unclear_fence, s.stays_off);
  friend bool operator==(const Loss&, const Loss&) = default;
};

// The least time between the two "off" results that replace a fence (R18). A BMC that is resetting,
// or that replies from a cache, may report "off" once.
inline constexpr Duration kOffInterval{1000};
// The interval of a pre-check whose devices all have `dedicated_port`. A fault of a shared port can
// silence the host and reset its BMC together.
inline constexpr Duration kShortOffInterval{500};
// The time between two queries of an absent node that has not been found off.
inline constexpr Duration kPowerQueryInterval{5000};

// The latest power status of a node that is outside the ring and not confirmed dead (R18).
struct PowerWatch {
  Power status = Power::unknown;
  std::vector<std::string> level;  // the devices that reported it
  ClusterTime at;
  std::uint32_t queries = 0;  // finished since the node left
  NodeId executor{};

  CLUSTERD_FIELDS(s.status, s.level, s.at, s.queries, s.executor);
  friend bool operator==(const PowerWatch&, const PowerWatch&) = default;
};

// Log entry that starts a power operation. A fence powers off the devices of one level and then
// queries their status.
struct OperatePower {
  PowerOpKind kind = PowerOpKind::power_status;
  NodeBoot target;
  NodeId executor;

  CLUSTERD_FIELDS(s.kind, s.target, s.executor);
};

// Log entry in which the executor reports a PowerOperationEnded.
struct PowerOperationResult {
  OpId op;
  NodeId target;
  Outcome outcome = Outcome::unknown;
  std::map<std::string, Power> statuses;  // by device, from the final status query
  std::vector<std::string> level;         // the devices of the level that decided the outcome
  std::string detail;                     // the output of the fence agent
  std::optional<Notice> reason = {};      // why the daemon ran no agent
  Duration took{0};  // from the intent until the last agent had ended; 0 if unknown
  IdentityChecks checks{};
  std::set<std::string> switched{};  // the devices whose agent has sent "off", and succeeded
  std::map<std::string, DeviceAccess> access{};  // of the devices that have responded to a check
  // The node has outlived the "off" of this fence. The operation stays open for a second result.
  bool is_provisional = false;

  CLUSTERD_FIELDS(s.op, s.target, s.outcome, s.statuses, s.level, s.detail, s.reason, s.took,
                  s.checks, s.switched, s.access, s.is_provisional);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 8 : 12; }
};

// Log entry for a successful power pre-check (R18): the node's links failed, and its devices twice
// reported "off" before the view changed. In the view that lost the node, this replaces a fence.
struct FoundOff {
  NodeBoot target;
  std::vector<std::string> level;  // one fencing level; all its devices reported "off" both times
  Duration ago{0};                 // the time since the second result

  CLUSTERD_FIELDS(s.target, s.level, s.ago);
};

// Log entry that informs a running daemon that its boot was confirmed dead (R21).
struct NotifyFenced {
  NodeBoot host;

  CLUSTERD_FIELDS(s.host);
};

// Event from the fencer. A fence is `done` only if every device of one level reported "off" in the
// final status query.
struct PowerOperationEnded {
  OpId op;
  NodeId target;
  Outcome outcome = Outcome::unknown;
  std::map<std::string, Power> statuses;
  std::vector<std::string> level;
  std::string detail;
  IdentityChecks checks{};
  std::set<std::string> switched{};
  std::map<std::string, DeviceAccess> access{};

  CLUSTERD_FIELDS(s.op, s.target, s.outcome, s.statuses, s.level, s.detail, s.checks, s.switched,
                  s.access);
};

// Event with the result of RunFenceTest.
struct FenceTestEnded {
  ClientId client;
  std::string json;
  bool ok = false;
  bool queue_full = false;  // the test was not run, and `json` is empty

  CLUSTERD_FIELDS(s.client, s.json, s.ok, s.queue_full);
};

struct NamedDevice {
  std::string name;
  FenceDevice device;
  DeviceAccess access{};
  bool is_check = false;  // the call finds the addresses and the cipher suite again

  CLUSTERD_FIELDS(s.name, s.device, s.access, s.is_check);
};

// Why a member has its own node fenced.
enum class FenceExitCause : std::uint8_t {
  stuck_start,   // R23
  lost_storage,  // R38
  drill,         // R39; only DrillCommand announces it
};
constexpr FenceExitCause enum_last(FenceExitCause) {
  return FenceExitCause::drill;
}

// Log entry: the sender's daemon is about to leave the group, so that its node can be fenced (S6).
struct AnnounceFenceExit {
  FenceExitCause cause = FenceExitCause::stuck_start;

  CLUSTERD_FIELDS(s.cause);
};

// The last AnnounceFenceExit of a node that was accepted.
struct AnnouncedExit {
  FenceExitCause cause = FenceExitCause::stuck_start;
  BootId boot;
  Incarnation incarnation;
  ClusterTime at;

  CLUSTERD_FIELDS(s.cause, s.boot, s.incarnation, s.at);
  friend bool operator==(const AnnouncedExit&, const AnnouncedExit&) = default;
};

struct DispatchPower {
  OpId op;
  PowerOpKind kind = PowerOpKind::power_status;
  NodeId target;
  std::string target_name;
  std::vector<std::vector<NamedDevice>> levels;
  std::uint32_t retries = 0;
  // If set, this status query of one level also compares its BMCs with these hosts.
  std::optional<HostUuids> hosts{};

  CLUSTERD_FIELDS(s.op, s.kind, s.target, s.target_name, s.levels, s.retries, s.hosts);
};

// Kills the process group of each fence agent that runs for this operation (R19).
struct CancelPower {
  OpId op;

  CLUSTERD_FIELDS(s.op);
};

// Queries the status of every device and reads every secret. Does not change any power state.
struct RunFenceTest {
  ClientId client;
  std::map<std::string, std::vector<std::vector<NamedDevice>>> nodes;
  HostUuids hosts{};  // with which the BMCs are compared

  CLUSTERD_FIELDS(s.client, s.nodes, s.hosts);
};

}  // namespace clusterd

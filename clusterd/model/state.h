// ClusterState: what every synced replica agrees on. Changed only by engine/apply, by commands
// delivered in the group's total order; never by a clock, a callback or local knowledge.
//
// The heart is VmState::holders (protocol R5): the hosts on which a VM may be active. Intents
// add to it, only evidence removes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/journal.h"
#include "clusterd/base/prose.h"
#include "clusterd/model/declarations.h"
#include "clusterd/model/hold.h"
#include "clusterd/model/host_words.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/start_error.h"

namespace clusterd {

// Where a replica stands (protocol R9). Compared by engine/membership; `chain` makes two
// different histories of the same length unequal.
struct Position {
  Epoch established;  // newest epoch in this history that was allowed to do everything
  Epoch epoch;
  LogIndex index;
  Digest chain;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.established, s.epoch, s.index, s.chain);
  }
  friend bool operator==(const Position&, const Position&) = default;
};

enum class MemberPhase : std::uint8_t {
  joining,  // has no trusted copy of the state yet: executes nothing, is waited for by nobody
  synced,
  demoted,  // stopped acknowledging: its VMs stay, it gets none until its daemon starts again
};
constexpr MemberPhase enum_last(MemberPhase) { return MemberPhase::demoted; }

// One daemon in the active view.
struct Member {
  BootId boot;
  Incarnation incarnation;
  MachineId machine;
  MemberPhase phase = MemberPhase::joining;
  bool inventory_done = false;  // has reported every HA domain it sees (R10)
  std::uint32_t feature_level = 1;  // the highest that its daemon knows

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.incarnation, s.machine, s.phase, s.inventory_done, s.feature_level);
  }
  friend bool operator==(const Member&, const Member&) = default;
};

// What a view may do (protocol R8).
enum class Authority : std::uint8_t {
  restricted,   // may only activate, fence and take reports
  entitled,     // the same, until every synced member has written this down (docs/decisions/0010)
  established,  // everything
};
constexpr Authority enum_last(Authority) { return Authority::established; }

// The view that the last Activate installed.
struct ActiveView {
  FlatMap<NodeId, Member> members;
  FlatSet<NodeId> ring_only;  // host in the ring without a daemon: unmanaged, not lost (R22)
  FlatMap<NodeId, std::uint32_t> votes;   // Corosync's nodelist
  std::uint32_t device_votes = 0;         // a quorum device's votes, currently cast
  bool wait_for_all = false;              // on at every member
  Authority authority = Authority::restricted;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.members, s.ring_only, s.votes, s.device_votes, s.wait_for_all, s.authority);
  }
  friend bool operator==(const ActiveView&, const ActiveView&) = default;
};

// ---- hosts ---------------------------------------------------------------------------------

enum class DeathCause : std::uint8_t { fenced, found_off, new_boot, operator_word, watchdog };
constexpr DeathCause enum_last(DeathCause) { return DeathCause::watchdog; }

// A death proof: names one boot and condemns it for ever (R16).
struct Death {
  DeathCause cause = DeathCause::fenced;
  ClusterTime at;
  Prose detail;        // device, or who said so
  Epoch epoch;         // in which it was proven

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.cause, s.at, s.detail, s.epoch);
  }
  friend bool operator==(const Death&, const Death&) = default;
};

// What outlasts the last reading of a fence device.
enum class DevicePast : std::uint8_t {
  nothing,
  was_on,   // it is unknown now, and "on" was the last answer
  refuted,  // it claimed to have switched this boot off, which lived on: its reading stays "off"
};
constexpr DevicePast enum_last(DevicePast) { return DevicePast::refuted; }

// The last reading of a fence device while its host was a member (R17). One unanswered question is
// none yet: the way of the node that asked may be broken, so another one asks.
struct Calibration {
  BootId boot;
  Power reading = Power::unknown;
  ClusterTime at;       // nothing: it has neither answered for this boot nor been found silent
  Prose detail;         // why it is unknown
  Duration took{0};     // until all devices of the host had answered
  DevicePast past = DevicePast::nothing;
  FlatMap<NodeId, Prose> unheard;   // nodes that got no answer when they asked last, and why
  std::uint32_t missed = 0;         // how many joined these since it answered last

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.reading, s.at, s.detail, s.took, s.past, s.unheard, s.missed);
  }
  friend bool operator==(const Calibration&, const Calibration&) = default;
};

enum class PowerOpKind : std::uint8_t { fence, read_power, power_on };
constexpr PowerOpKind enum_last(PowerOpKind) { return PowerOpKind::power_on; }

// An open operation on a node's power; at most one a node.
struct PowerOperation {
  OpId id;
  PowerOpKind kind = PowerOpKind::read_power;
  Host target;
  Host executor;
  Incarnation executor_incarnation;
  ClusterTime since;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.id, s.kind, s.target, s.executor, s.executor_incarnation, s.since);
  }
  friend bool operator==(const PowerOperation&, const PowerOperation&) = default;
};

// A host that is out of the ring and not proven dead.
struct Loss {
  BootId boot;
  ClusterTime since;
  bool cold_start = false;       // never seen in this quorate period: wait startup_wait (R19)
  bool ordered = false;          // the operator ordered this fence; brakes are off
  std::uint32_t attempts = 0;    // finished fence attempts
  std::uint32_t readings = 0;    // finished read_power attempts
  ClusterTime next_attempt;      // not before this
  Power last_reading = Power::unknown;
  Prose last_failure;            // what the last attempt said; empty: none failed yet
  std::uint64_t failover = 0;    // id of the failover record this belongs to
  bool held = false;  // an operator called its fence off: none begins until he orders one
  bool look_first = false;  // since `arm`: it may be on its way back, as at a cold start
  // Members of this view that have outlasted its watchdog: each has answered no ping of it for the
  // whole wait (R20).
  FlatSet<NodeId> outlasted_by;
  LogIndex outlasted_at;  // of the last of these words
  bool said_goodbye = false;  // it left in an orderly way, and did not come back in time
  LogIndex at;                // of the entry by which it was lost
  // Who fell silent during a fence of this host that ended with "off", and when (Loss::at): a
  // device that is wired to him may have switched him off in its place (R17).
  FlatMap<NodeId, LogIndex> fell_meanwhile;
  // One of them is dead by another word than that of his devices: either of the two may be off.
  bool mistakable = false;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.since, s.cold_start, s.ordered, s.attempts, s.readings, s.next_attempt,
      s.last_reading, s.last_failure, s.failover, s.held, s.look_first, s.outlasted_by,
      s.outlasted_at, s.said_goodbye, s.at, s.fell_meanwhile, s.mistakable);
  }
  friend bool operator==(const Loss&, const Loss&) = default;
};

// A clean goodbye (R22): its VMs run on. If it may hold some at `deadline`, it counts as lost.
struct Departure {
  BootId boot;
  ClusterTime deadline;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.deadline);
  }
  friend bool operator==(const Departure&, const Departure&) = default;
};

// Most judged guests of one host, or of one storage, failed their checks together: it is the host
// or the storage, and none of them is stopped for it for a while (docs/decisions/0014).
struct Stall {
  ClusterTime since;
  ClusterTime last;  // when it was last seen so

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.since, s.last);
  }
  friend bool operator==(const Stall&, const Stall&) = default;
};

struct NodeState {
  std::string name;  // of Corosync's nodelist
  MachineId machine;
  BootId boot;                   // of the last Activate that had it
  std::map<BootId, Death> dead;  // proven dead boots (the newest, and all that still matter)
  HostFacts facts;
  std::optional<Departure> departure;
  std::optional<Loss> loss;
  std::optional<PowerOperation> power;
  std::optional<BootId> power_on_due;  // proven dead and policy says: switch it on again
  std::uint32_t power_on_attempts = 0;
  ClusterTime settle_until;  // gets no new VM before this (fence_settle, R19)
  std::map<std::string, Calibration> calibration;  // by device
  bool maintenance = false;                        // drained: its VMs leave it, and it gets none
  std::vector<ClusterTime> unclean_exits;  // losses and sudden boots of the last hour, ascending
  std::optional<BootId> fence_ordered;     // this boot is alive, and is to be switched off
  std::optional<Stall> stall;              // of its guests
  std::optional<BootId> drained_boot;      // the drain ends when another boot of it joins
  std::optional<WatchdogWord> watchdog;
  std::map<std::string, StorageWord> storages;  // what this node says of them
  std::optional<ClusterTime> unmanaged_since;   // in the ring without its daemon
  bool replaced = false;  // another machine came in its place since: the devices may speak of that
  FlatMap<NodeId, ClusterTime> asked_by;  // when each member read its fence devices last

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.machine, s.boot, s.dead, s.facts, s.departure, s.loss, s.power, s.power_on_due,
      s.power_on_attempts, s.settle_until, s.calibration, s.maintenance, s.unclean_exits,
      s.fence_ordered, s.stall, s.drained_boot, s.watchdog, s.storages, s.unmanaged_since,
      s.replaced, s.asked_by);
  }
  friend bool operator==(const NodeState&, const NodeState&) = default;
};

// ---- VMs -----------------------------------------------------------------------------------

// Why a VM is being started or stopped; the record, the history and the metrics show it.
enum class Cause : std::uint8_t {
  desired,           // declared or ordered to run (or not to)
  restart_in_place,  // it crashed here
  relocation,        // it kept failing elsewhere
  host_lost,         // its host is proven dead
  restart_order,     // `vm restart`
  preempted,         // stop: to make room for a guaranteed VM; start: there is room again
  unhealthy,         // stop: its guest fails its checks
  maintenance,       // its host is drained
  move_order,        // `vm migrate`
  failback,          // its old host is back, and it is declared to return there
  io_error,          // stop: its disk cannot be reached from its host
  balance,           // the move pays, and clusterd is to make those by itself
};
constexpr Cause enum_last(Cause) {
  return Cause::balance;
}

// A live migration is one operation in two parts (R24, docs/decisions/0015): the source copies the
// guest; then the target lets its copy run on, as the source has handed everything over, or
// destroys it, as nobody has.
enum class VmOpKind : std::uint8_t { start, stop, migrate, take_over, discard };
constexpr VmOpKind enum_last(VmOpKind) {
  return VmOpKind::discard;
}

// An open operation on a VM; at most one a VM.
struct VmOperation {
  OpId id;
  VmOpKind kind = VmOpKind::start;
  Host executor;
  Incarnation executor_incarnation;
  Cause cause = Cause::desired;
  ClusterTime since;
  ClusterTime deadline;        // after it the VM is shown as stuck; the operation stays open
  bool unknown = false;        // the executor could not tell how it ended and keeps looking
  Prose detail;                // what the executor last said about it
  std::optional<Host> target;  // migrate: who is to get it
  bool admitted = false;       // migrate: the target lets it in
  bool cancelled = false;      // migrate: an operator wants it to stay

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.id, s.kind, s.executor, s.executor_incarnation, s.cause, s.since, s.deadline, s.unknown,
      s.detail, s.target, s.admitted, s.cancelled);
  }
  friend bool operator==(const VmOperation&, const VmOperation&) = default;
};

// What a holder last reported.
struct Sighting {
  DomainState state = DomainState::absent;
  bool agent = false;  // the guest agent has answered since this start
  ClusterTime at;
  Health health = Health::none;
  std::string health_reason;  // which check, and how it failed; empty when there is nothing to say
  std::set<std::string> answered;  // checks that have passed since the guest booted
  bool migrating_out = false;      // an external migration is in progress (model/hold.h)

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.state, s.agent, s.at, s.health, s.health_reason, s.answered, s.migrating_out);
  }
  friend bool operator==(const Sighting&, const Sighting&) = default;
};

struct FailureRecord {
  std::vector<ClusterTime> recent;           // failures within the restart window
  std::uint32_t relocations = 0;             // used up in the window
  FlatMap<NodeId, ClusterTime> avoid_until;  // nodes where it failed too often
  std::uint32_t backoff = 0;                 // doublings of the delay before the next try
  ClusterTime next_try;                      // not before this
  bool given_up = false;                     // shown as `failed`; slow retry at next_try
  Prose reason;                              // of the last failure
  StartFailures starts;                      // counted separately from all of the above

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.recent, s.relocations, s.avoid_until, s.backoff, s.next_try, s.given_up, s.reason,
      s.starts);
  }
  friend bool operator==(const FailureRecord&, const FailureRecord&) = default;
};

// What is to become of where a VM runs.
struct Moving {
  bool ordered = false;        // `vm migrate`
  std::optional<NodeId> to;    // ... there; nullopt: wherever it fits
  std::uint32_t failed = 0;    // in a row
  ClusterTime next;            // not before this
  Prose problem;               // why the last one failed; empty: it did not
  std::optional<NodeId> home;  // the host that it had to leave
  ClusterTime rests_until;     // an operator or balancing has moved it: balancing does not, before

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.ordered, s.to, s.failed, s.next, s.problem, s.home, s.rests_until);
  }
  friend bool operator==(const Moving&, const Moving&) = default;
};

struct VmState {
  std::string name;  // a label; the identity is the UUID
  Generation generation;
  std::map<Host, Sighting> holders;
  // Nodes that have not yet said whether it runs there. Of a new VM nothing else is known: it
  // starts when all have answered, or can run nothing (queries.h, may_run_unasked).
  FlatSet<NodeId> awaiting;
  std::optional<VmOperation> operation;
  std::optional<DesiredState> ordered;  // `vm start|stop|enable|disable`; wins over the file ...
  DesiredState declared = DesiredState::running;  // ... until the file's word changes (three-way)
  bool restart_ordered = false;
  bool guest_off = false;   // the guest shut itself down; stays off until somebody starts it
  bool tombstone = false;   // deleted, but a host may still run it (R25)
  Resources size;           // counted on every holder, also as a tombstone
  Cause next_cause = Cause::desired;  // why it will be started next
  // When it last became free to start, or was to be stopped; bounds the order of both
  // (start_after).
  ClusterTime eligible_since;
  std::optional<Host> last_host;  // where it ran last
  std::uint64_t failover = 0;     // record to note its recovery in; 0: none
  FailureRecord failures;
  std::uint32_t stops_failed = 0;  // in a row: its host could not stop it
  ClusterTime next_stop;           // not before this
  Moving moving;
  bool parked = false;  // stopped with the whole cluster, until that is started again
  // What its guest may write to, on whichever host it is: nobody else gets that meanwhile.
  std::set<std::string> disks;
  // A migration has failed, its guest never left, and the copy of it is still to be destroyed by
  // the executor (VmOpKind::discard), which does not hold the VM: that copy has not run, and never
  // will.
  std::optional<VmOperation> leftover;
  // What its domain XML gave the guest when it was started; nothing: nobody knows.
  Resources started_with;
  std::optional<Hold> hold;  // it may run outside the cluster; only `vm release` clears this

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.generation, s.holders, s.awaiting, s.operation, s.ordered, s.declared,
      s.restart_ordered, s.guest_off, s.tombstone, s.size, s.next_cause, s.eligible_since,
      s.last_host, s.failover, s.failures, s.stops_failed, s.next_stop, s.moving, s.parked, s.disks,
      s.leftover, s.started_with, s.hold);
  }
  friend bool operator==(const VmState&, const VmState&) = default;
};

// ---- what happened -------------------------------------------------------------------------

enum class EventKind : std::uint8_t {
  founded,
  activated,
  node_joined,
  node_lost,
  node_left,
  node_unmanaged,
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
  agent_answers,
  configuration,
  order,
  fence_device,
  alarm,
  failover_done,
  vm_unhealthy,
  vm_healthy,
  vm_rebooted,
  vm_moving,
  vm_moved,
  vm_not_moved,
  watchdog,
  vm_evidence,
  storage,
  vm_held,
};
constexpr EventKind enum_last(EventKind) {
  return EventKind::vm_held;
}

struct HistoryEvent {
  std::uint64_t sequence = 0;
  ClusterTime at;
  EventKind kind = EventKind::alarm;
  std::optional<NodeId> node;
  std::optional<VmId> vm;
  Prose text;                              // one sentence for a person
  std::optional<Cause> cause;  // vm_starting: why; vm_failed: what it was stopped for, if it was
  FlatMap<std::string, Outcome> devices;  // node_dead by a fence, fence_failed: what each did
  std::string by;  // order, configuration: who wanted it, "alice on n1"

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.sequence, s.at, s.kind, s.node, s.vm, s.text, s.cause, s.devices, s.by);
  }
  friend bool operator==(const HistoryEvent&, const HistoryEvent&) = default;
};

// One VM's way through a failover; nullopt: not reached yet.
struct VmRecovery {
  Host from;
  std::optional<NodeId> to;
  std::optional<ClusterTime> planned;
  std::optional<ClusterTime> active;          // its host reported it active
  std::optional<ClusterTime> create_returned; // libvirt's create call came back
  std::optional<ClusterTime> agent;           // its guest agent answered

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.from, s.to, s.planned, s.active, s.create_returned, s.agent);
  }
  friend bool operator==(const VmRecovery&, const VmRecovery&) = default;
};

// Phase names and their order are those of docs/api.md; times are counted from `ring`.
struct FailoverRecord {
  std::uint64_t id = 0;
  Epoch epoch;
  ClusterTime ring;       // the coordinator saw the new ring
  ClusterTime activated;
  FlatMap<NodeId, std::optional<ClusterTime>> fenced;  // lost nodes -> when proven dead
  FlatMap<NodeId, Prose> proof;                        // ... and how
  FlatMap<VmId, VmRecovery> vms;
  FlatMap<VmId, std::string> names;
  NodeId coordinator;
  bool done = false;  // every VM of it is active or no longer wanted
  FlatMap<NodeId, Prose> cut_off;  // lost nodes that lived on, and who saw it
  // Lost nodes that were found off early (R18) -> when that proof was ready; mostly before `ring`.
  FlatMap<NodeId, ClusterTime> found_off;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.id, s.epoch, s.ring, s.activated, s.fenced, s.proof, s.vms, s.names, s.coordinator, s.done,
      s.cut_off, s.found_off);
  }
  friend bool operator==(const FailoverRecord&, const FailoverRecord&) = default;
};

// ---- the whole -----------------------------------------------------------------------------

// Nothing is started, stopped, fenced or switched on (R28). A position of the log: what counted
// before it runs to its end.
struct Disarm {
  ClusterTime since;
  LogIndex index;
  std::string reason;  // the operator's; may be empty

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.since, s.index, s.reason);
  }
  friend bool operator==(const Disarm&, const Disarm&) = default;
};

struct ClusterState {
  std::uint32_t feature_level = 1;  // in use; every member that has the state knows it
  ClusterId cluster;  // nil: never founded (blank)
  std::string name;
  Position position;
  ClusterTime time;
  ActiveView view;
  bool accepted = true;  // false after an untrusted cold start until an operator accepts (R10)
  bool armed = true;     // false: no automatic action (R28)
  Configuration config;
  std::map<NodeId, NodeState> nodes;
  std::map<VmId, VmState> vms;
  std::uint64_t next_event = 1;
  Journal<HistoryEvent> history;  // the newest kHistoryLimit
  std::map<std::uint64_t, FailoverRecord> failovers;  // the newest kFailoverLimit
  LogIndex durable_floor;  // effects wait until every synced member has fsynced this (R1)
  Disarm disarm;           // the present one, while it is not armed
  std::map<std::string, Stall> stalls;  // by what VMs require: of the guests that need it
  std::optional<ClusterTime> shut_down;  // since when all VMs are parked, until `cluster start`
  ClusterTime doubted_since;  // when it was accepted last: what it knows of hosts may be older
  OpId last_trusted;          // while it is not accepted: the last entry before the doubt (R9)

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.feature_level, s.cluster, s.name, s.position, s.time, s.view, s.accepted, s.armed, s.config,
      s.nodes, s.vms, s.next_event, s.history, s.failovers, s.durable_floor, s.disarm, s.stalls,
      s.shut_down, s.doubted_since, s.last_trusted);
  }
  friend bool operator==(const ClusterState&, const ClusterState&) = default;
};

// A node that went so often without a goodbye, within this time, is in quarantine.
inline constexpr std::size_t kUncleanExits = 3;
inline constexpr Duration kUncleanWindow{3600000};
inline constexpr std::size_t kHistoryLimit = 10000;
inline constexpr std::size_t kFailoverLimit = 100;

}  // namespace clusterd

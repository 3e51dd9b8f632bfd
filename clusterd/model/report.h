// Reports: what users are shown, as values. Built by engine/report from the replicated state,
// rendered by codec/json_report; names of states are those of docs/api.md.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/recovery_limit.h"
#include "clusterd/model/state.h"

namespace clusterd {

// What was kept of a guest before it was stopped for its bad health.
struct KeptEvidence {
  std::string name;     // when, in UTC: 20261217T093807Z
  std::string verdict;  // one sentence
  struct File {
    std::string name;
    std::uint64_t size = 0;  // bytes
    std::string path;        // on that host, if it is too large to be sent; else empty
  };
  std::vector<File> files;
};

// Why the failure of a set of nodes would not be recovered.
struct LimitReport {
  LimitCause cause = LimitCause::no_placement;
  std::vector<std::string> down;  // the failed nodes; empty if the limit applies to any failure
  std::string node;               // the node that cannot be fenced; empty for other limits
  std::string message;            // the condition and the next step, for people
};

// What the cluster can bear, and what stands against more (docs/api.md).
struct ReserveReport {
  std::uint32_t required = 0;   // host failures that were declared
  std::uint32_t tolerated = 0;  // ... and that can be recovered, whichever hosts they hit
  bool at_least = false;        // more may be: larger sets of hosts were too many to look at
  bool ok = false;
  std::string proof;  // exact, unknown
  LimitReport limit;  // what prevents the recovery of `tolerated` + 1 failures
  // The result if only capacity counted. Admission uses it; `blocking` and `remedy` belong to it.
  struct Capacity {
    std::uint32_t tolerated = 0;
    bool at_least = false;
    bool ok = false;
  };
  Capacity capacity;
  struct Blocking {
    std::vector<std::string> down;  // hosts whose loss together is one too many
    std::string vm;                 // one that finds no place then; empty: the search took too long
  };
  std::vector<Blocking> blocking;
  std::string remedy;  // the smallest known change that would restore it; empty: none is needed
};

struct NodeReport {
  NodeId id;
  std::string name;
  std::string state;   // online, joining, maintenance, unmanaged, lost, fencing, dead, ...
  std::string reason;  // why it is not online, and what happens next
  NodeRole role = NodeRole::worker;
  bool declared = false;
  Resources capacity;              // of the host itself; nothing: it has not told yet
  std::uint64_t memory_total = 0;  // bytes that VMs may have
  std::uint64_t memory_used = 0;
  std::uint64_t vcpus_total = 0;
  std::uint64_t vcpus_used = 0;
  bool degraded = false;  // uses more memory than it offers in normal mode
  std::size_t vms = 0;
  struct Device {
    std::string name;
    Power reading = Power::unknown;
    bool calibrated = false;  // of this boot: its "off" would count
    Duration took{0};         // its last answer; 0: it has never been asked
    std::vector<std::string>
        unreached_by;  // nodes that it does not answer, though it answers others
  };
  std::vector<Device> fence_devices;
  std::string cpu_vendor;  // these three as libvirt tells them; empty: not known
  std::string cpu_model;
  std::string cpu_pool;  // the same on hosts between which live migration is possible
  bool fenceable = false;    // its death could be proven without a person
  bool quarantined = false;  // it went without a goodbye too often
  VoteStatus votes;
  struct Watchdog {
    bool armed = false;   // it is, or was when the host was lost
    bool counts = false;  // ... and the survivors may rely on it
    std::string device;
    std::string problem;  // why it does not count, or what is unsafe about it
    Duration wait{0};     // after so long without a sign of life the host is proven dead
  };
  std::optional<Watchdog> watchdog;  // nullopt: it has told of none
  struct Storage {
    std::string name;
    bool lost = false;                // no VM that requires it is started there
    std::string problem;              // empty: nothing is wrong
    std::vector<std::string> unseen;  // nodes whose heartbeat it misses there
  };
  std::vector<Storage> storages;  // with heartbeats, that it provides
  std::string version;            // of its clusterd; empty: not known
  std::uint32_t feature_level = 0;  // the highest that it knows; 0: it is away
  std::string restart_brake;      // why its daemon should not be restarted now; empty: it may be
};

// How long a VM would be down if its host lost its power now, by what takes the time.
struct DowntimeReport {
  Duration detected{0};  // until the ring is formed without the host
  Duration agreed{0};    // ... and the others have agreed on it
  Duration fenced{0};    // until its death is proven
  Duration started{0};   // until the VM is active elsewhere

  [[nodiscard]] Duration total() const { return detected + agreed + fenced + started; }
  friend bool operator==(const DowntimeReport&, const DowntimeReport&) = default;
};

// A failed start of a VM on one node.
struct StartErrorReport {
  StartError error = StartError::unrecognized;
  std::string node;
  std::string message;  // the end of libvirt's message; may be empty
  ClusterTime at;
};

// Why a VM that should run has not started yet, although the cluster has tried to start it.
struct StartBlockedReport {
  StartErrorReport cause;
  ClusterTime since;           // the first failed start
  std::uint32_t attempts = 0;  // failed starts from then on
};

// Why a VM is held (model/hold.h).
struct HoldReport {
  HoldCause cause = HoldCause::migrated;
  std::string node;  // the node that the VM left
  ClusterTime since;
};

struct VmReport {
  std::string name;
  std::string uuid;
  DesiredState desired = DesiredState::running;
  std::optional<DesiredState> declared;  // the last file's word; an order may differ
  Resources size;
  bool preemptible = false;
  std::string group;  // which one word starts and stops together; empty: none
  std::string state;
  std::string node;  // where it is, or may be; empty: nowhere
  std::string health;
  std::uint32_t priority = 0;
  std::string reason;  // why it is not where or what it should be
  std::optional<Duration> rto;               // how long a failover may take, as declared
  std::optional<DowntimeReport> downtime;    // nullopt: it runs nowhere, or nobody knows
  std::optional<Duration> measured_downtime;  // of its last failover, within a day
  struct Copied {
    std::uint64_t percent = 0;  // of its memory
    std::uint64_t left = 0;     // bytes
  };
  std::optional<Copied>
      copied;  // to the host it moves to; nullopt: it does not, or nothing is told
  std::optional<StartBlockedReport> start_blocked{};
  std::optional<HoldReport> hold{};
};

// A VM that runs and that nobody declared.
struct UndeclaredReport {
  std::string name;
  std::string uuid;
  std::string node;
  Resources size;
  std::string os;  // empty: not known
};

// How many of the VMs that run are taken care of, and how.
struct CoverageReport {
  std::size_t active = 0;     // undeclared ones included
  std::size_t recovered = 0;  // somebody would start them elsewhere
  std::size_t checked = 0;    // their guests are asked how they are
  std::size_t placed = 0;     // have a place if any one host is lost, proven
};

struct OperationReport {
  std::string id;
  std::string kind;    // as docs/api.md names them
  std::string vm;      // empty for a power operation
  std::string node;    // executor for a VM, target for power
  std::string executor;
  ClusterTime since;
  bool unknown = false;
  std::string cause;  // why it was begun: "n1 was lost"
};

struct StatusReport {
  std::string name;
  std::string uuid;
  bool founded = false;
  bool quorate = false;  // here
  bool active = false;   // this node follows the group's state; false: an old or local view
  std::uint64_t epoch = 0;
  std::string coordinator;
  std::vector<std::string> members;
  bool armed = true;
  bool wait_for_all = false;        // Corosync's option is on at every member
  std::string waiting;              // what stands between the cluster and work; empty: nothing
  std::vector<std::string> alarms;  // gravest first
  std::optional<ReserveReport> reserve;  // nullopt: not known, as no cluster is founded
  std::vector<NodeReport> nodes;
  std::vector<VmReport> vms;
  std::vector<OperationReport> operations;
  std::uint64_t config_version = 0;
  std::uint32_t feature_level = 0;  // in use (model/feature_level.h)
  ClusterTime time;
  std::vector<UndeclaredReport> undeclared;
  CoverageReport coverage;  // `placed` needs the reserve, as above
};

// What would happen next: `plan` and `what-if`.
struct ForecastReport {
  bool feasible = true;  // every guaranteed VM has a place
  struct Action {
    std::string vm;
    std::string action;  // start, preempt, stop, migrate
    std::string from;    // empty: it was nowhere
    std::string to;      // empty unless it starts or migrates
  };
  std::vector<Action> actions;
  struct Place {
    std::string vm;
    std::string node;
  };
  std::vector<Place> assumed;  // without a saved status: where VMs ran before hosts were lost
  struct Reason {
    std::string node;
    std::string reason;
  };
  struct Unplaced {
    std::string vm;
    bool guaranteed = true;
    std::string reason;           // about the VM itself; mostly empty
    std::vector<Reason> reasons;  // of each node
  };
  std::vector<Unplaced> unplaced;
  std::optional<LimitReport> blocked_by;  // why `unrecovered` would not be started elsewhere
  std::vector<Place> unrecovered;         // VMs that would stay down, and their failed nodes
  std::vector<std::string> degraded;  // nodes that would run on degraded_memory
  struct Staying {
    std::string vm;
    std::string node;
    std::string reason;
  };
  std::vector<Staying> staying;  // VMs that do not leave a node that is drained
  std::string drain_refused;     // why the drain would be refused; empty: it would not
  std::optional<ReserveReport> reserve_before;
  std::optional<ReserveReport> reserve;  // ... when all of it has happened
};

// `plan --rebalance`: moves that would pay, in the order in which they hold.
struct RebalanceReport {
  struct Move {
    std::string vm;
    std::string from;
    std::string to;
    std::string reason;  // wish, backup, load
  };
  std::string hindered;  // why nothing is moved now; empty: nothing hinders it
  std::vector<Move> moves;
  std::uint32_t spread_before = 0;  // of load between the fullest and the emptiest host, millionths
  std::uint32_t spread_after = 0;
};

// `explain vm`: every node, and why the VM could or could not be there.
struct ExplainReport {
  VmReport vm;
  std::vector<std::string> why;  // one sentence each, most important first
  struct Candidate {
    std::string node;
    bool fits = false;   // it could run there, or does
    std::string reason;  // why it could not, or that it is there
    std::optional<StartErrorReport> start_error{};  // the last start there failed
  };
  std::vector<Candidate> nodes;
  std::vector<HistoryEvent> history;  // its latest events
};

}  // namespace clusterd

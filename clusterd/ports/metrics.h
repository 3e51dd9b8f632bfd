// Metrics: where the daemon puts what operators watch (docs/metrics.md).
//
// What *is* comes as a whole snapshot, so that a scrape never sees half a change and nothing stays
// behind of what was removed. What *happened* is counted one by one, from any thread; counts begin
// at 0 with the daemon and are those of this node's view of the cluster.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct MetricsSnapshot {
  struct Node {
    std::string name;
    std::string state;  // a node state of docs/api.md
    std::optional<bool> fenceable;  // nullopt: it is not declared
    bool quarantined = false;
    Resources total;  // what VMs may have
    Resources used;
    std::optional<bool> watchdog_armed;  // nullopt: it has told of none
  };
  struct Vm {
    std::string name;
    std::string state;   // a VM state of docs/api.md
    std::string health;  // a health of docs/api.md, degraded or suspect
    std::optional<Duration> predicted_failover;
    std::string node;  // where it is, or may be; empty: nowhere
    std::optional<Duration> rto;
    std::optional<Duration> measured_failover;
    std::optional<StartError> start_blocked{};  // the error that keeps it from starting
    std::optional<HoldCause> held{};            // set while an operator has yet to decide
  };
  struct Device {  // a fence device
    std::string node;
    std::string name;
    bool working = false;  // said "on" of the living host: its "off" would count
    Duration took{0};      // its last answer; 0: it has never been asked
    std::size_t unreached_by = 0;  // nodes that it does not answer, though it answers others
  };
  struct Storage {  // shared, with heartbeats
    std::string node;
    std::string name;
    bool usable = false;  // by this node
  };
  struct Undeclared {  // a VM that runs and that nobody declared
    std::string node;
    std::string vm;
  };
  struct Reserve {
    std::uint32_t required = 0;
    std::uint32_t tolerated = 0;           // node failures that would be recovered
    std::uint32_t capacity_tolerated = 0;  // the same if only capacity counted
    std::string limit = {};                // what prevents more: a limit code of docs/api.md
    std::string cause = {};                // ... and its cause
    std::string node = {};                 // the node that cannot be fenced; empty for other limits
  };

  bool quorate = false;
  bool synced = false;  // the rest is the group's present state; false: the last that was known
  bool armed = true;
  bool recording = false;  // what happens here is recorded for replay
  std::uint64_t epoch = 0;
  std::size_t alarms = 0;           // that stand now
  std::map<std::string, std::size_t> unprotected_vms;  // that nobody would recover, by the reason
  std::map<std::string, double> coverage;  // share of the VMs that run, by what is done for them
  std::size_t failovers_under_way = 0;
  std::optional<ClusterTime> last_failover;  // when the ring of the newest one formed
  std::optional<Reserve> reserve;   // nullopt: not known, and then not exported
  std::vector<Node> nodes;
  std::vector<Vm> vms;
  std::vector<Device> devices;
  std::vector<Undeclared> undeclared;
  std::vector<Storage> storages;
};

// What this host's Corosync says of its ring and links; times in seconds.
struct RingSnapshot {
  struct Link {
    std::string node;  // the other end
    int link = 0;
    bool connected = false;
    double latency = 0;        // mean, there and back
    std::uint64_t losses = 0;  // times that it went down
  };
  double token = 0;
  double consensus = 0;
  double rotation = 0;          // mean time between two tokens
  std::uint64_t gatherings = 0;  // times that the members had to find each other anew
  double pause = 0;  // the last time that this host left Corosync without a processor; 0: never
  std::vector<Link> links;
  double ring_change = 0;  // until a host that fell silent is out, at most; not exported
};

class Metrics {
 public:
  virtual ~Metrics() = default;

  // Any thread. Costs a move; build the snapshot when something changed, at most once a second.
  virtual void publish(MetricsSnapshot snapshot) = 0;

  // Any thread. The counts of a node or VM end with the first snapshot that does not have it.
  virtual void count_fence(const std::string& node, const std::string& device,
                           Outcome outcome) = 0;
  virtual void count_restart(const std::string& vm, Cause cause) = 0;
  // `source`: the sending node, local_client, web or metrics; `reason`: a short fixed word, never
  // text from the wire.
  virtual void count_rejected(const std::string& source, const std::string& reason) = 0;
  virtual void count_libvirt_call(const std::string& call) = 0;
  // `outcome`: passed, failed, busy, or inconclusive (it said nothing about the guest).
  virtual void count_guest_check(const std::string& outcome) = 0;
  // `phase`: a phase name of the failover record; `since_ring`: counted from the new ring.
  virtual void observe_failover(const std::string& phase, Duration since_ring) = 0;
};

}  // namespace clusterd

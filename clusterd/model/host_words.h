// What hosts say of themselves, and of what they see: replicated as they have said it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/time.h"
#include "clusterd/model/declarations.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// A domain that runs on a host and that nobody has declared: nobody would recover it.
struct UndeclaredDomain {
  std::string name;
  Resources size;
  std::string os;  // as its XML names it, "debian 12"; empty: it does not

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.size, s.os);
  }
  friend bool operator==(const UndeclaredDomain&, const UndeclaredDomain&) = default;
};
inline constexpr std::size_t kUndeclaredLimit = 250;  // of one host; further ones are not told

// The votes of one node, as its own Corosync reports them. Only reports use these values; the
// protocol decides on ActiveView.
struct VoteStatus {
  std::uint32_t votes = 0;
  std::uint32_t quorum = 0;        // votes that this node needs for quorum; 0: not reported yet
  std::uint32_t device_votes = 0;  // of a quorum device that is connected and votes for this node
  bool device_needs_half = false;  // ffsplit: the device votes only for at least half of the nodes

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.votes, s.quorum, s.device_votes, s.device_needs_half);
  }
  friend bool operator==(const VoteStatus&, const VoteStatus&) = default;
};

// What a node's libvirt says the host has. Every node's are replicated: names only, each once.
struct HostFacts {
  Resources total;
  std::string cpu_model;  // what host-model stands for here: EPYC-Milan; empty: not known
  std::string problem;  // empty, or why this host can run nothing now (libvirt not reachable)
  std::string cpu_vendor;  // AMD, Intel
  Digest cpu_features;     // of what host-model adds to its model or takes from it; 0: not known
  // Of domains of `virt_type`, what this host can run; empty: not known.
  std::set<std::string> cpu_models;  // usable as they stand, in custom mode
  std::set<std::string> machines;    // types and their aliases: pc-i440fx-7.2, pc
  std::string virt_type;             // kvm or qemu (clusterd.yaml)
  bool may_sleep = false;  // it can be suspended: what says off of it may wake up with its VMs
  std::map<VmId, UndeclaredDomain> undeclared;  // that run there, at most kUndeclaredLimit
  std::string version;                          // of clusterd there; empty: not known
  bool no_quorum = false;  // others in its view may have one: each host asks the arbiter itself
  VoteStatus votes;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.total, s.cpu_model, s.problem, s.cpu_vendor, s.cpu_features, s.cpu_models, s.machines,
      s.virt_type, s.may_sleep, s.undeclared, s.version, s.no_quorum, s.votes);
  }
  friend bool operator==(const HostFacts&, const HostFacts&) = default;
};

// What a host has said of its watchdog (R20).
struct WatchdogWord {
  BootId boot;
  bool armed = false;  // it resets this boot unless a majority answers its pings
  // The largest that this boot has ever said: what an earlier word allowed may still count.
  Duration lease{0};
  Duration timeout{0};
  std::uint32_t nodes = 0;  // half of so many, itself included, keep it alive
  std::string device;   // as its driver calls it
  std::string unsafe;   // why it is no proof by itself; empty: it is one
  std::string problem;  // why it is not armed although it should be; empty: nothing is wrong
  std::string last_reset;  // when and why a watchdog reset this machine last; empty: never
  std::uint64_t serial = 0;  // of this word, by its sender
  LogIndex at;               // ... and its place in the log

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.armed, s.lease, s.timeout, s.nodes, s.device, s.unsafe, s.problem, s.last_reset,
      s.serial, s.at);
  }
  friend bool operator==(const WatchdogWord&, const WatchdogWord&) = default;
};

// What a host is to those who look for its heartbeat on shared storage (R26).
enum class Presence : std::uint8_t {
  in_ring,  // its heartbeat should be there
  absent,   // with a heartbeat it is cut off, and alive
  dead,     // with a heartbeat its death proof was false
};
constexpr Presence enum_last(Presence) {
  return Presence::dead;
}

struct WatchedHost {
  BootId boot;
  Presence presence = Presence::in_ring;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.presence);
  }
  friend bool operator==(const WatchedHost&, const WatchedHost&) = default;
};

// What a host says of one shared storage.
struct StorageWord {
  bool lost = false;    // it cannot use it: no VM that requires it is started there
  std::string problem;  // why, or why it sees no heartbeats there; empty: nothing is wrong
  FlatMap<NodeId, WatchedHost> alive;  // not in the ring, and writing heartbeats there
  FlatSet<NodeId> unseen;              // in the ring, and their heartbeats are not there

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.lost, s.problem, s.alive, s.unseen);
  }
  friend bool operator==(const StorageWord&, const StorageWord&) = default;
};

}  // namespace clusterd

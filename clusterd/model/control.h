// What clusterctl asks and the daemon answers, over the control socket.
// model/permission.h defines who may send each request.
//
// A reading request is answered from a copy of the local replica. A changing request is answered
// when its effect is stable and durable on every synced member; with `wait`, VM orders are
// answered when the VM has reached the ordered state.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>

#include "clusterd/model/message.h"

namespace clusterd {

struct GetStatus {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};
struct GetConfiguration {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};
struct ExplainVm {
  std::string name;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name);
  }
};
// An answer has at most kMostEvents, oldest first, and says whether there are more.
struct GetHistory {
  static constexpr std::uint64_t kMostEvents = 10000;

  std::uint64_t after_sequence = 0;
  std::optional<ClusterTime> since;
  std::string vm;    // empty: all
  std::string node;  // empty: all
  std::optional<ClusterTime> until;
  // Only so many of those that match, the newest. 0: the oldest; who wants all asks on after them.
  std::uint64_t newest = kMostEvents;
  // How many events the answer may have.
  [[nodiscard]] std::uint64_t most() const {
    return newest == 0 || newest > kMostEvents ? kMostEvents : newest;
  }
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.after_sequence, s.since, s.vm, s.node, s.until, s.newest);
  }
};
struct GetFailovers {
  std::optional<std::uint64_t> id;  // nullopt: all
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.id);
  }
};
struct InitCluster {
  std::string name;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name);
  }
};
// With `dry_run` it only reads: the answer is a review as JSON (review_json), `base` is ignored.
struct ApplyConfiguration {
  ConfigVersion base;
  Declarations upsert;
  std::set<std::string> delete_vms;
  std::set<std::string> delete_nodes;
  std::set<std::string> delete_fence_devices;
  bool dry_run = false;
  std::set<std::string> delete_profiles;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.base, s.upsert, s.delete_vms, s.delete_nodes, s.delete_fence_devices, s.dry_run,
      s.delete_profiles);
  }
};
struct VmCommand {
  std::string name;  // with `group`: of all VMs of that group
  VmOrderKind order = VmOrderKind::start;
  bool wait = true;
  std::string to;  // as OrderVm::to, by name; empty: none
  bool group = false;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.order, s.wait, s.to, s.group);
  }
};
struct NodeCommand {
  std::string name;  // empty: the node that is asked
  NodeOrderKind order = NodeOrderKind::fence;
  bool force = false;
  bool wait = false;        // drain: until everybody has left who can
  bool until_boot = false;  // drain: it ends when the host has booted again
  std::string reason;       // for the history; may be empty
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.order, s.force, s.wait, s.until_boot, s.reason);
  }
};
struct ClusterCommand {
  ClusterOrderKind order = ClusterOrderKind::disarm;
  std::string reason;
  bool wait = false;  // shutdown: until every VM is stopped
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.order, s.reason, s.wait);
  }
};
struct RecoverCluster {
  std::string node;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.node);
  }
};
struct TestFencing {
  std::string node;  // empty: all
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.node);
  }
};
// What would happen if these nodes died now, or were drained.
struct WhatIf {
  std::set<std::string> down;
  std::set<std::string> drain;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.down, s.drain);
  }
};
// The XML of a domain that runs on this host, for somebody who wants to declare it. No reading
// request: it may hold passwords.
struct DescribeDomain {
  std::string name;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name);
  }
};
// What this host has kept of guests of this VM before it stopped them for their bad health: a list
// as JSON, or one file of it, whose bytes are the answer's message. No reading request: screens and
// logs may show secrets.
struct GetEvidence {
  std::string vm;
  std::string evidence;  // its name; empty: the list
  std::string file;
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm, s.evidence, s.file);
  }
};

// The whole configuration, for somebody who wants it as files: the answer's message is its
// canonical encoding. No reading request: domain XML may hold passwords.
struct ExportConfiguration {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

using ControlRequest =
    std::variant<GetStatus, GetConfiguration, ExplainVm, GetHistory, GetFailovers, InitCluster,
                 ApplyConfiguration, VmCommand, NodeCommand, RecoverCluster, TestFencing, WhatIf,
                 ClusterCommand, DescribeDomain, GetEvidence, ExportConfiguration>;

// What an apply says to the group.
[[nodiscard]] inline ChangeConfiguration change_of(const ApplyConfiguration& apply) {
  ChangeConfiguration change;
  change.base = apply.base;
  change.upsert = apply.upsert;
  change.delete_vms = apply.delete_vms;
  change.delete_nodes = apply.delete_nodes;
  change.delete_fence_devices = apply.delete_fence_devices;
  change.delete_profiles = apply.delete_profiles;
  return change;
}

// clusterctl's exit codes (docs/api.md).
enum class ReplyCode : std::uint8_t {
  done = 0,
  refused = 1,
  usage = 2,
  unavailable = 3,
  unknown = 4
};
constexpr ReplyCode enum_last(ReplyCode) { return ReplyCode::unknown; }

// How an answer is shaped: the state's parts as JSON text, made by the daemon.
struct ControlReply {
  ReplyCode code = ReplyCode::done;
  std::string message;  // for a person: the reason of a refusal, or progress
  std::string json;     // for reading requests; empty otherwise
  bool more = false;    // further replies to the same request follow
  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.code, s.message, s.json, s.more);
  }
};

// Names one request of one connected client until it is answered.
using ClientId = StrongId<struct ClientIdTag>;

}  // namespace clusterd

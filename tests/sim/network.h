// Simulates Corosync on all hosts: rings, quorum and the process group with its agreed order.
//
// It reproduces these difficult behaviours of the real Corosync:
// - A sender delivers its own message before any other node has received it.
// - Nodes that enter the next ring together deliver the same messages of the old ring. Other nodes
//   may miss a suffix (R1).
// - Messages that are queued when a ring breaks are delivered in a later view.
// - A daemon restart does not form a new ring.
// - The send queue is bounded (try_again).
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "clusterd/ports/group.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

struct SimNetworkOptions {
  SimTime token{std::chrono::milliseconds(1000)};
  std::uint32_t device_votes = 0;  // the quorum device's votes, cast for the largest partition
  // As in votequorum, a node without quorum waits until it meets a node that has kept quorum, or
  // all nodes at once. Source: corosync 3.1.7, exec/votequorum.c.
  bool wait_for_all = false;
  bool two_node = false;       // one vote of two is a quorum; implies wait_for_all
  bool reports_links = false;  // knet reports link failures before the ring changes (R18)
  std::map<NodeId, std::uint32_t> votes = {};  // quorum_votes; a node without an entry has one
  std::uint32_t expected_votes = 0;            // counts only if it exceeds the sum of all votes
};

class SimNetwork {
 public:
  SimNetwork(SimEnv& env, SimNetworkOptions options) : env_(env), options_(options) {}

  void add(SimHost& host);
  // Adds a host without Corosync. start() and stop() then refer to its network and its beacon.
  void add_satellite(SimHost& host);
  [[nodiscard]] bool is_satellite(NodeId node) const { return endpoints_.at(node).is_satellite; }
  // Called after a change of the hosts that can communicate.
  std::function<void()> on_topology_changed = [] {};

  // ---- hosts ----
  void start(NodeId node);  // starts Corosync
  void stop(NodeId node);   // the host or its Corosync has stopped
  // Must be called after SimHost::frozen has changed.
  void freeze_changed(NodeId node);
  // Hosts on different sides cannot communicate.
  void partition(const std::map<NodeId, int>& sides);
  void heal() { partition({}); }
  // Makes the node's ring form again, as one-way packet loss does.
  void disturb(NodeId node);
  // While set, a ring with this node and another one delivers nothing, and no such ring finishes
  // forming, as when the node's links drop large packets. The daemons are not notified.
  void set_stalling(NodeId node, bool stalling);
  // Sets whether the quorum device is reachable, for all nodes or for one.
  void set_qdevice_reachable(bool up);
  void set_qdevice_reachable(NodeId node, bool up);
  // The heuristic of the quorum device. Of two equal partitions, it favors the one in which this
  // holds for fewer nodes.
  std::function<bool(NodeId)> fails_heuristic = [](NodeId) { return false; };
  // Adds the node to corosync.conf, or removes it, on all hosts.
  void set_listed(NodeId node, bool named);
  // Changes this option in corosync.conf on all hosts.
  void set_wait_for_all(bool enabled);
  [[nodiscard]] bool is_listed(NodeId node) const {
    return !unlisted_.contains(node) || is_satellite(node);
  }

  // ---- daemons ----
  // `wake` is called after each call of the listener.
  void attach(NodeId node, std::uint32_t process, GroupListener& listener,
              std::function<void()> wake);
  void detach(NodeId node);  // the daemon's process has ended
  [[nodiscard]] SendStatus multicast(NodeId node, std::string_view bytes);
  void set_flow(NodeId node, bool open);

  // Changes the name of a node in the nodelist of all nodes, and reloads it.
  void rename(NodeId node, const std::string& name);

  // ---- for checkers and scenarios ----
  // The quorum state that was last reported to a node's daemon, and the time of its last change.
  struct ReportedQuorum {
    bool quorate = false;
    SimTime since{0};
  };
  [[nodiscard]] ReportedQuorum reported(NodeId node) const { return endpoints_.at(node).reported; }
  // Returns how long both daemons have been in one ring and group, or zero if they are not. A
  // stalled ring does not count.
  [[nodiscard]] SimTime together_for(NodeId a, NodeId b) const;
  [[nodiscard]] bool is_up(NodeId node) const { return endpoints_.at(node).up; }
  [[nodiscard]] int side(NodeId node) const { return endpoints_.at(node).side; }
  // Called when a message has been ordered and only its sender has delivered it.
  std::function<void(NodeId sender, const std::string& bytes)> on_ordered;

 private:
  struct Entry {
    GroupMember sender;
    std::string bytes;
    bool is_change = false;
    std::vector<GroupMember> members;  // the new members, if is_change
  };
  struct Endpoint;
  struct Ring {
    FlatSet<NodeId> hosts;
    std::vector<Endpoint*> endpoints;  // one for each host
    std::deque<Entry> log;
    std::uint64_t base = 0;  // the number of entries trimmed from the log
    std::vector<GroupMember> members;
    std::uint32_t device_votes = 0;
    SimTime formed_at{0};  // or when its last stall ended
    bool broken = false;
    bool token_due = false;
    std::size_t turn = 0;
    [[nodiscard]] std::uint64_t end() const { return base + log.size(); }
  };
  using RingPtr = std::shared_ptr<Ring>;
  enum class Kind { message, join, leave };
  struct Outgoing {
    Kind kind = Kind::message;
    std::uint32_t process = 0;
    std::string bytes;
  };
  struct Endpoint {
    SimHost* host = nullptr;
    bool up = false;
    bool waits_for_all = false;  // see SimNetworkOptions::wait_for_all
    int side = 0;
    RingPtr ring;
    std::uint64_t received = 0;
    std::deque<Outgoing> outbox;
    std::uint32_t process = 0;  // 0 if no daemon runs
    GroupListener* listener = nullptr;
    std::function<void()> wake;
    bool in_group = false;  // has delivered its own join
    SimTime attached{0};
    bool flow_open = true;
    bool writable_wanted = false;
    ReportedQuorum reported;
    FlatSet<NodeId> silent;  // the unreachable peers last reported to the daemon
    bool reaches_qdevice = true;
    bool is_satellite = false;
  };

  [[nodiscard]] bool reachable(const Endpoint& endpoint) const {
    return endpoint.up && !endpoint.host->frozen && !endpoint.is_satellite;
  }
  [[nodiscard]] std::vector<FlatSet<NodeId>> components() const;
  [[nodiscard]] bool is_stalled(const FlatSet<NodeId>& hosts) const;
  void topology_changed();
  void report_links();
  void reform();
  void form(const FlatSet<NodeId>& hosts);
  void recover(const FlatSet<NodeId>& hosts);
  [[nodiscard]] std::map<NodeId, FlatSet<NodeId>> find_newcomers(
      const FlatSet<NodeId>& hosts) const;
  void assign_device();
  void pump(const RingPtr& ring);
  void pass_token(const RingPtr& ring);
  void order_next(const RingPtr& ring, Endpoint& sender);
  void advance(Endpoint& endpoint, std::uint64_t upto);
  void deliver(Endpoint& endpoint, const Entry& entry);
  void report_view(NodeId node, const std::vector<GroupMember>& members,
                   const FlatSet<NodeId>& newcomer_ids = {});
  void report_reload();
  void report_quorum(NodeId node);
  void offer_writable(Endpoint& endpoint);
  void update_waiting(const Ring& ring);
  [[nodiscard]] std::size_t listed(const FlatSet<NodeId>& hosts) const;
  [[nodiscard]] std::uint32_t device_votes(const Endpoint& endpoint) const {
    return endpoint.reaches_qdevice ? endpoint.ring->device_votes : 0U;
  }
  [[nodiscard]] std::uint32_t votes_of(NodeId node) const;
  [[nodiscard]] std::uint32_t quorum() const;
  [[nodiscard]] bool has_votes(const Endpoint& endpoint) const;
  [[nodiscard]] QuorumFacts facts(const Endpoint& endpoint) const;
  static void trim(Ring& ring);

  SimEnv& env_;
  SimNetworkOptions options_;
  std::map<NodeId, Endpoint> endpoints_;
  FlatSet<NodeId> unlisted_;
  FlatSet<NodeId> stalling_;
  std::map<NodeId, std::string> new_names_;
  bool qdevice_up_ = true;
};

// The Group port of one daemon process.
class SimGroup final : public Group {
 public:
  SimGroup(SimNetwork& network, NodeId node) : network_(network), node_(node) {}
  [[nodiscard]] SendStatus multicast(std::string_view bytes) override {
    return network_.multicast(node_, bytes);
  }
  void leave() override { network_.detach(node_); }

 private:
  SimNetwork& network_;
  NodeId node_;
};

}  // namespace clusterd::sim

// Three controllers in one group, for sequences of events that a scenario cannot produce. Messages,
// disk writes and libvirt queries are served at once. Other effects are recorded, and the test
// replies to them.
#pragma once

#include <algorithm>
#include <deque>

#include "clusterd/engine/controller.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/logged_cluster.h"

namespace clusterd::test {

inline const VmId kWeb{numbered_uuid(3, 1)};
inline const VmId kUndeclared{numbered_uuid(9, 1)};  // not declared

// web runs on n2.
inline ClusterBuilder three_nodes() {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n2"});
  cluster.declaration("web").domain.xml = digest_of("<domain/>");
  cluster.state().config.domain_xml[digest_of("<domain/>")] = "<domain/>";
  return cluster;
}

using Notices = std::vector<Notice>;

// Returns whether the reply contains the code, at any depth.
inline bool mentions(const ControlReply& reply, NoticeCode code) {
  return std::ranges::any_of(reply.notices, [&](const Notice& one) { return one.contains(code); });
}

struct ControllerBench {
  struct Node {
    std::unique_ptr<Controller> controller;
    std::map<VmId, DomainState> domains;
    Effects effects;
    bool busy = false;           // it receives all events, but no InputsDrained
    bool libvirt_hangs = false;  // its libvirt queries get no reply
  };

  const ClusterState first;
  std::map<NodeId, Node> nodes;
  FlatSet<NodeId> group;  // a node outside the group receives only its own messages
  std::deque<std::pair<NodeId, Event>> queue;
  Instant now{std::chrono::hours(1)};
  std::uint64_t serial = 100;
  std::map<ClientId, ControlReply> replies;  // the latest reply to each client

  explicit ControllerBench(const ClusterBuilder& cluster = three_nodes()) : first(cluster.build()) {
    for (const auto& [id, vm] : first.vms) {
      for (const auto& [host, observed] : vm.holders) nodes[host.node].domains[id] = observed.state;
    }
    for (const NodeId id : {n1, n2, n3}) start(id, first);
    form({n1, n2, n3});
  }

  // Starts a new daemon on the same boot.
  void start(NodeId id, const ClusterState& disk) {
    const NodeState& node = first.nodes.at(id);
    const bool blank = disk.cluster == ClusterId{};
    nodes[id].controller = std::make_unique<Controller>(
        NodeIdentity{id, node.machine, node.boot, Incarnation(++serial << 16)},
        StartingPoint{blank ? StoreCondition::blank : StoreCondition::intact, disk, {}, disk.time},
        now);
    step(id, HypervisorConnection{true, ""});
  }
  static QuorumFacts quorum(bool quorate) {
    return {quorate, {{n1, 1}, {n2, 1}, {n3, 1}}, {{n1, "n1"}, {n2, "n2"}, {n3, "n3"}}};
  }
  void form(const FlatSet<NodeId>& members) {
    group = members;
    ViewChanged view{{}, members, quorum(members.size() > 1), {}};
    for (const NodeId id : members) view.members.push_back({id, 1});
    for (const NodeId id : members) step(id, view);
    settle();
  }

  // Passes one event. The events that it causes are queued until settle().
  void step(NodeId id, const Event& event) {
    for (const Effect& effect : at(id).step(now, event)) {
      nodes[id].effects.push_back(effect);
      serve(id, effect);
    }
  }
  void post(NodeId id, const Event& event) {
    step(id, event);
    settle();
  }
  void multicast(NodeId id, const Body& body) {
    serve(id, Multicast{{state(id).position.epoch, at(id).self().incarnation, state().time, body}});
    settle();
  }
  void settle() {
    for (int round = 0; round < 100; ++round) {
      for (; !queue.empty(); queue.pop_front()) step(queue.front().first, queue.front().second);
      for (const auto& [id, node] : nodes) {
        if (!node.busy) step(id, InputsDrained{});
        if (!node.busy && at(id).next_deadline() <= now) step(id, InputsDrained{});
      }
      if (queue.empty()) return;
    }
    FAIL("the controllers do not settle");
  }
  void wait(Duration span) {
    for (const Instant end = now + span; now < end; settle()) now += Duration(500);
  }
  // Returns a reference to the client's latest reply. `more` is set until the final one arrives.
  const ControlReply& request(ControlRequest what, NodeId id = n1) {
    const ClientId client(++serial);
    replies[client].more = true;
    post(id, ClientRequest{client, std::move(what), "root"});
    return replies[client];
  }
  void apply(ApplyConfiguration change) {
    change.base = state().config.version;
    const ControlReply& reply = request(std::move(change));
    INFO((reply.notices.empty() ? "" : reply.notices.front().code()));
    REQUIRE(reply.code == ReplyCode::done);
  }
  void set_domain(NodeId id, DomainState what, StopCause cause = StopCause::none, VmId vm = kWeb) {
    nodes[id].domains[vm] = what;
    post(id, DomainChanged{vm, cause});
  }
  // Ends the node's latest request of this type, and leaves the domain in the state `left`.
  template <class Request>
  void finish(NodeId id, Outcome outcome, DomainState left) {
    const Request sent = last<Request>(id);
    nodes[id].domains[sent.vm] = left;
    post(id, VmOperationEnded{sent.op, sent.vm, outcome, left, "libvirt error"});
  }

  Controller& at(NodeId id) { return *nodes.at(id).controller; }
  const ClusterState& state(NodeId id = n1) { return at(id).state(); }
  const VmState& web() { return state().vms.at(kWeb); }
  NodeBoot host(NodeId id) { return {id, at(id).self().boot}; }
  // Returns the node's effects, or its messages, of this type so far.
  template <class T>
  std::vector<T> all(NodeId id) {
    std::vector<T> found;
    for (const Effect& effect : nodes[id].effects) {
      const T* one = nullptr;
      if constexpr (std::is_constructible_v<Effect, T>) {
        one = std::get_if<T>(&effect);
      } else if (const auto* sent = std::get_if<Multicast>(&effect)) {
        one = std::get_if<T>(&sent->message.body);
      }
      if (one != nullptr) found.push_back(*one);
    }
    return found;
  }
  template <class T>
  std::size_t count(NodeId id) {
    return all<T>(id).size();
  }
  template <class T>
  T last(NodeId id) {
    REQUIRE(count<T>(id) > 0);
    return all<T>(id).back();
  }

 private:
  void deliver(NodeId from, const Event& event) {
    for (const NodeId id : group.contains(from) ? group : FlatSet<NodeId>{from}) {
      queue.emplace_back(id, event);
    }
  }
  void serve_query(NodeId id, const QueryDomain& query) {
    DomainObservation found{query.vm, nodes[id].domains[query.vm]};
    if (query.describe && found.state != DomainState::absent) found.undeclared = {"undeclared"};
    if (!nodes[id].libvirt_hangs)
      queue.emplace_back(id, DomainQueried{query.vm, query.query_id, found});
  }
  void serve(NodeId id, const Effect& effect) {
    if (const auto* sent = std::get_if<Multicast>(&effect)) {
      deliver(id, Delivered{{id, 1}, sent->message, Digest(++serial)});
    } else if (const auto* snapshot = std::get_if<SendSnapshot>(&effect)) {
      deliver(id, SnapshotArrived{snapshot->mark, state(id)});
    } else if (const auto* sync = std::get_if<SyncLog>(&effect)) {
      queue.emplace_back(id, StoreSynced{sync->upto, true, ""});
    } else if (const auto* install = std::get_if<InstallState>(&effect)) {
      queue.emplace_back(id, StoreSynced{install->upto, true, ""});
    } else if (const auto* query = std::get_if<QueryDomain>(&effect)) {
      serve_query(id, *query);
    } else if (const auto* revoke = std::get_if<RevokeAndQuery>(&effect)) {
      serve_query(id, {revoke->vm, revoke->query_id});
    } else if (const auto* list = std::get_if<ListDomains>(&effect)) {
      DomainsListed listed{list->query_id, true, {}, first.nodes.at(id).facts};
      for (const auto& [vm, what] : nodes[id].domains) listed.domains.push_back({vm, what});
      if (!nodes[id].libvirt_hangs) queue.emplace_back(id, listed);
    } else if (const auto* reply = std::get_if<Reply>(&effect)) {
      replies[reply->client] = reply->reply;
    }
  }
};

}  // namespace clusterd::test

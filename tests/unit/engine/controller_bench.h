// Three controllers in one group, for orders of events that no scenario can ask for. Messages,
// disks and looks are served at once; whatever else is ordered is noted, and the test answers it.
#pragma once

#include <catch2/catch.hpp>
#include <deque>

#include "clusterd/engine/controller.h"
#include "tests/support/cluster_builder.h"

namespace clusterd::test {

inline constexpr NodeId n1{1};
inline constexpr NodeId n2{2};
inline constexpr NodeId n3{3};
inline const VmId kWeb{numbered_uuid(3, 1)};
inline const VmId kStranger{numbered_uuid(9, 1)};  // not declared

// web runs on n2.
inline ClusterBuilder three_hosts() {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n2"});
  cluster.declaration("web").domain.xml = digest_of("<domain/>");
  cluster.state().config.domain_xml[digest_of("<domain/>")] = "<domain/>";
  return cluster;
}

struct ControllerBench {
  struct Node {
    std::unique_ptr<Controller> controller;
    std::map<VmId, DomainState> domains;
    Effects effects;
    bool busy = false;   // it hears everything, and its inputs never run empty
    bool blind = false;  // its looks are not answered
  };

  const ClusterState first;
  std::map<NodeId, Node> nodes;
  FlatSet<NodeId> group;  // any other hears only itself
  std::deque<std::pair<NodeId, Event>> queue;
  Instant now{std::chrono::hours(1)};
  std::uint64_t serial = 100;
  std::map<ClientId, ControlReply> replies;  // the last of each

  explicit ControllerBench(const ClusterBuilder& cluster = three_hosts()) : first(cluster.build()) {
    for (const auto& [id, vm] : first.vms) {
      for (const auto& [host, seen] : vm.holders) nodes[host.node].domains[id] = seen.state;
    }
    for (const NodeId id : {n1, n2, n3}) start(id, first);
    form({n1, n2, n3});
  }

  // A new daemon on the same boot.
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

  // What follows from it waits for settle().
  void step(NodeId id, const Event& event) {
    for (const Effect& effect : at(id).step(now, event)) {
      nodes[id].effects.push_back(effect);
      serve(id, effect);
    }
  }
  void tell(NodeId id, const Event& event) {
    step(id, event);
    settle();
  }
  void say(NodeId id, const Body& body) {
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
    FAIL("they do not come to rest");
  }
  void wait(Duration span) {
    for (const Instant end = now + span; now < end; settle()) now += Duration(500);
  }
  // Follows the answers as they come; `more` until the last one.
  const ControlReply& ask(ControlRequest request, NodeId id = n1) {
    const ClientId client(++serial);
    replies[client].more = true;
    tell(id, ClientRequest{client, std::move(request), "root"});
    return replies[client];
  }
  void apply(ApplyConfiguration change) {
    change.base = state().config.version;
    const ControlReply& reply = ask(std::move(change));
    INFO(reply.message);
    REQUIRE(reply.code == ReplyCode::done);
  }
  void becomes(NodeId id, DomainState what, StopCause cause = StopCause::none, VmId vm = kWeb) {
    nodes[id].domains[vm] = what;
    tell(id, DomainChanged{vm, cause});
  }
  // The last such order there ends, and leaves its domain so.
  template <class Order>
  void ends(NodeId id, Outcome outcome, DomainState left) {
    const Order order = last<Order>(id);
    nodes[id].domains[order.vm] = left;
    tell(id, VmOperationEnded{order.op, order.vm, outcome, left, "libvirt says so"});
  }

  Controller& at(NodeId id) { return *nodes.at(id).controller; }
  const ClusterState& state(NodeId id = n1) { return at(id).state(); }
  const VmState& web() { return state().vms.at(kWeb); }
  Host host(NodeId id) { return {id, at(id).self().boot}; }
  // Effects of that kind so far, or messages.
  template <class What>
  std::vector<What> all(NodeId id) {
    std::vector<What> found;
    for (const Effect& effect : nodes[id].effects) {
      const What* one = nullptr;
      if constexpr (std::is_constructible_v<Effect, What>) {
        one = std::get_if<What>(&effect);
      } else if (const auto* sent = std::get_if<Multicast>(&effect)) {
        one = std::get_if<What>(&sent->message.body);
      }
      if (one != nullptr) found.push_back(*one);
    }
    return found;
  }
  template <class What>
  std::size_t count(NodeId id) {
    return all<What>(id).size();
  }
  template <class What>
  What last(NodeId id) {
    REQUIRE(count<What>(id) > 0);
    return all<What>(id).back();
  }

 private:
  void spread(NodeId from, const Event& event) {
    for (const NodeId id : group.contains(from) ? group : FlatSet<NodeId>{from}) {
      queue.emplace_back(id, event);
    }
  }
  void look(NodeId id, const LookUp& order) {
    DomainObservation found{order.vm, nodes[id].domains[order.vm]};
    if (order.describe && found.state != DomainState::absent) found.undeclared = {"stranger"};
    if (!nodes[id].blind) queue.emplace_back(id, LookedUp{order.vm, order.look, found});
  }
  void serve(NodeId id, const Effect& effect) {
    if (const auto* sent = std::get_if<Multicast>(&effect)) {
      spread(id, Delivered{{id, 1}, sent->message, Digest(++serial)});
    } else if (const auto* snapshot = std::get_if<SendSnapshot>(&effect)) {
      spread(id, SnapshotArrived{snapshot->mark, state(id)});
    } else if (const auto* sync = std::get_if<SyncLog>(&effect)) {
      queue.emplace_back(id, StoreSynced{sync->upto, true, ""});
    } else if (const auto* install = std::get_if<InstallState>(&effect)) {
      queue.emplace_back(id, StoreSynced{install->upto, true, ""});
    } else if (const auto* order = std::get_if<LookUp>(&effect)) {
      look(id, *order);
    } else if (const auto* revoke = std::get_if<RevokeAndLook>(&effect)) {
      look(id, {revoke->vm, revoke->look});
    } else if (const auto* list = std::get_if<ListDomains>(&effect)) {
      DomainsListed listed{list->look, true, {}, first.nodes.at(id).facts};
      for (const auto& [vm, what] : nodes[id].domains) listed.domains.push_back({vm, what});
      if (!nodes[id].blind) queue.emplace_back(id, listed);
    } else if (const auto* reply = std::get_if<Reply>(&effect)) {
      replies[reply->client] = reply->reply;
    }
  }
};

}  // namespace clusterd::test

// Fixtures that drive one node-local component without a controller.
#pragma once

#include <chrono>
#include <deque>
#include <vector>

#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace clusterd::test {

// A StepContext whose queries return plain values. By default, the daemon is synced and quorate,
// and every entry is acknowledged and durable.
class FakeContext : public StepContext {
 public:
  FakeContext(ClusterState& shared, const NodeIdentity& identity)
      : StepContext(identity, Instant{std::chrono::hours(1)}), state_(shared) {
    membership.quorum.quorate = true;
  }

  ClusterTime cluster_now() const override { return state_.time; }
  const ClusterState& state() const override { return state_; }
  // Tests change the state directly, so each call builds a new index. Earlier ones stay alive,
  // because a caller may be iterating over them.
  const ReplicaIndex& index() const override {
    indexes_.emplace_back().read(state_, self_boot(), self().incarnation);
    return indexes_.back();
  }
  bool stable(LogIndex) const override { return all_applied; }
  bool durable_everywhere(LogIndex) const override { return all_durable; }
  const ViewChanged* view() const override { return &membership; }
  Epoch epoch() const override { return state_.position.epoch; }
  bool follows_log() const override { return is_synced; }
  bool synced() const override { return is_synced; }
  bool lease_expired() const override { return is_lease_expired; }
  bool stopping() const override { return is_stopping; }

  // Discards the effects, and advances the local time and the cluster time.
  void next_step(Duration elapsed = Duration(0)) {
    begin_step(now() + elapsed);
    reset_deadline(now() + std::chrono::hours(1));
    state_.time = state_.time + elapsed;
  }
  // Returns the effects, or the messages, of this type in the current step.
  template <class T>
  std::vector<T> all() const {
    std::vector<T> found;
    for (const Effect& effect : effects()) {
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
  bool none() const {
    return all<T>().empty();
  }
  // Requires exactly one effect or message of this type in the current step, and returns it.
  template <class T>
  T only() const {
    REQUIRE(all<T>().size() == 1);
    return all<T>().front();
  }

  ViewChanged membership;
  bool all_applied = true;
  bool all_durable = true;
  bool is_synced = true;
  bool is_lease_expired = false;
  bool is_stopping = false;

 private:
  ClusterState& state_;
  mutable std::deque<ReplicaIndex> indexes_;
};

// A base class, so that the cluster is constructed before the context that refers to it.
struct BenchCluster {
  LoggedCluster cluster;
};

// The daemon of n1 in a LoggedCluster. n1 is the coordinator and runs web.
struct ComponentBench : BenchCluster, FakeContext {
  static constexpr OpId kOp{Epoch(1), LogIndex(1)};
  const VmId web = cluster.web;

  ComponentBench()
      : FakeContext(cluster.state(), {n1, cluster.node_state("n1").machine, cluster.host("n1").boot,
                                      Incarnation(1)}) {
    for (const auto& [id, node] : cluster.state().nodes) {
      membership.members.push_back({id, 1});
      membership.ring.insert(id);
      membership.quorum.votes[id] = 1;
      membership.quorum.names[id] = node.name;
    }
    next_step();
  }

  VmState& web_state() { return cluster.vm_state("web"); }
  // Opens the operation kOp on web, with this daemon as its executor.
  VmOperation& open_operation(VmOpKind kind, Cause cause = Cause::desired) {
    return web_state().operation.emplace(VmOperation{kOp, kind, self_boot(), self().incarnation,
                                                     cause, cluster_now(),
                                                     cluster_now() + std::chrono::minutes(1)});
  }
  // Returns libvirt's reply to the only query of this type in the current step.
  template <class Query>
  DomainQueried reply_to(std::optional<DomainState> found) const {
    const Query query = only<Query>();
    DomainQueried reply{query.vm, query.query_id, {}};
    if (found) reply.found = DomainObservation{query.vm, *found};
    return reply;
  }
  // Stores the state of web in the cache, and begins a new step.
  void observe(DomainCache& cache, DomainState found) {
    next_step();
    cache.query(*this, web);
    cache.on(*this, reply_to<QueryDomain>(found));
    next_step();
  }
  // Returns an entry from the daemon of `sender`, without applying it.
  LogEntry entry_of(NodeId sender, Body body) const {
    return {
        sender, {epoch(), Incarnation(sender.value), cluster_now(), std::move(body)}, Digest(1)};
  }
};

}  // namespace clusterd::test

// LoggedCluster: a ClusterBuilder whose state goes on by entries of the log. It begins with n1, n2
// and n3, each with a BMC that has said "on", and with the VM web on n1.
#pragma once

#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/queries.h"
#include "tests/support/cluster_builder.h"

namespace clusterd::test {

inline constexpr NodeId n1{1};
inline constexpr NodeId n2{2};
inline constexpr NodeId n3{3};
inline constexpr NodeId n4{4};

inline BootId another_boot() { return {numbered_uuid(8, 1)}; }

struct LoggedCluster : ClusterBuilder {
  VmId web;

  LoggedCluster() {
    for (const char* name : {"n1", "n2", "n3"}) {
      node(name);
      const std::string device = std::string("bmc-") + name;
      state().config.fence_devices[device].agent = "fence_test";
      state().config.fence_devices[device].options["ip"] = device;
      node_declaration(name).fencing = {{device}};
      node_state(name).calibration[device] = {host(name).boot, Power::on, now(), ""};
    }
    web = vm("web", {.on = "n1"}).vm_id("web");
    state().config.domain_xml[Digest{}] = "<domain/>";
  }
  ClusterTime now() { return state().time; }
  void wait(Duration time) { state().time = now() + time; }

  // Speaks as the present daemon of a member.
  Applied say(Body body, NodeId from = n2) {
    const Message message{state().position.epoch, state().view.members.at(from).incarnation, now(),
                          std::move(body)};
    return apply(state(), {from, message, Digest(1)});
  }
  void must(Body body, NodeId from = n2) { REQUIRE(say(std::move(body), from).refusal == ""); }

  // The next view: the present one, but for this change.
  void activate(const std::function<void(Activate&)>& change) {
    Activate next;
    next.epoch = state().position.epoch.next();
    next.members = state().view.members;
    next.votes = state().view.votes;
    next.trusted = true;
    next.ring = now();
    change(next);
    must(next);
    say(Establish{});
  }
  void leaves_ring(NodeId id) {
    activate([&](Activate& next) { next.members.erase(id); });
  }
  void in_ring_without_daemon(NodeId id) {
    activate([&](Activate& next) {
      next.members.erase(id);
      next.ring_only = {id};
    });
  }
  void joins(NodeId id, BootId boot, MachineId machine) {
    activate([&](Activate& next) { next.members[id] = {boot, Incarnation(77), machine}; });
  }
  void another_machine_joins(NodeId id) { joins(id, another_boot(), {numbered_uuid(8, 2)}); }
  void dies(const std::string& name) {
    leaves_ring(node_id(name));
    must(forced(NodeOrderKind::confirm_dead, name));
  }
  // It is declared and in corosync.conf, and no daemon of it was ever heard.
  void never_joined(const std::string& name) {
    state().view.members.erase(node(name).node_id(name));
    node_state(name) = NodeState{name};
  }

  OrderNode forced(NodeOrderKind kind, const std::string& name) { return {host(name), kind, true}; }
  OperatePower power(PowerOpKind kind, const std::string& name) { return {kind, host(name), n2}; }
  // The end of the open power operation: its BMC says so.
  PowerClosed bmc_says(const std::string& name, Power reading) {
    const std::string bmc = "bmc-" + name;
    const OpId op = node_state(name).power.value().id;
    return {op, node_id(name), Outcome::done, {{bmc, reading}}, {bmc}, ""};
  }
  ChangeConfiguration change() { return {state().config.version}; }
  void delete_vm(const std::string& name) {
    ChangeConfiguration body = change();
    body.delete_vms = {name};
    must(body);
  }
  // The events of this kind, oldest first.
  std::vector<HistoryEvent> events(EventKind kind) {
    std::vector<HistoryEvent> found;
    for (const auto& [sequence, event] : state().history) {
      if (event.kind == kind) found.push_back(event);
    }
    return found;
  }
};

}  // namespace clusterd::test

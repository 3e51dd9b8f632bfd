// LoggedCluster is a ClusterBuilder to which log entries can be applied. It starts with the nodes
// n1, n2 and n3, each with a BMC that has reported "on", and with the VM web on n1.
#pragma once

#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace clusterd::test {

inline constexpr NodeId n1{1};
inline constexpr NodeId n2{2};
inline constexpr NodeId n3{3};
inline constexpr NodeId n4{4};

inline BootId another_boot() {
  return {numbered_uuid(8, 1)};
}

struct LoggedCluster : ClusterBuilder {
  VmId web;

  LoggedCluster() {
    for (const char* name : {"n1", "n2", "n3"}) {
      node(name);
      const std::string device = std::string("bmc-") + name;
      state().config.fence_devices[device].agent = "fence_test";
      state().config.fence_devices[device].options["ip"] = device;
      node_declaration(name).fencing = {{device}};
      node_state(name).device_status[device] = {host(name).boot, Power::on, now(), ""};
    }
    web = vm("web", {.on = "n1"}).vm_id("web");
    state().config.domain_xml[Digest{}] = "<domain/>";
  }
  ClusterTime now() { return state().time; }
  void wait(Duration time) { state().time = now() + time; }

  // Prepares and applies an entry from the current daemon of a member.
  Applied deliver(Body body, NodeId from = n2) {
    const Message message{state().position.epoch, state().view.voters.at(from).incarnation, now(),
                          prepare_proposal(state(), std::move(body), now())};
    return apply(state(), {from, message, Digest(1)});
  }
  // Like deliver, but requires that the entry is accepted.
  void must(Body body, NodeId from = n2) {
    REQUIRE(deliver(std::move(body), from).rejection == std::nullopt);
  }

  // Installs and commits a view that equals the current one except for `change`.
  void install_view(const std::function<void(InstallView&)>& change) {
    InstallView next;
    next.epoch = state().position.epoch.next();
    next.members = state().view.voters;
    next.votes = state().view.votes;
    next.trusted = true;
    next.ring = now();
    change(next);
    must(next);
    deliver(CommitView{});
  }
  void leaves_ring(NodeId id) {
    install_view([&](InstallView& next) { next.members.erase(id); });
  }
  void in_ring_without_daemon(NodeId id) {
    install_view([&](InstallView& next) {
      next.members.erase(id);
      next.daemon_down = {id};
    });
  }
  void joins(NodeId id, BootId boot, MachineId machine) {
    install_view([&](InstallView& next) { next.members[id] = {boot, Incarnation(77), machine}; });
  }
  void another_machine_joins(NodeId id) { joins(id, another_boot(), {numbered_uuid(8, 2)}); }
  void dies(const std::string& name) {
    leaves_ring(node_id(name));
    must(forced(NodeCommandKind::confirm_dead, name));
  }
  // Adds a node that is declared and in corosync.conf, but whose daemon has never joined.
  void never_joined(const std::string& name) {
    state().view.voters.erase(node(name).node_id(name));
    NodeState& record = node_state(name);
    record = NodeState();
    record.name = name;
  }

  NodeCommandEntry forced(NodeCommandKind kind, const std::string& name) {
    return {host(name), kind, true};
  }
  OperatePower power(PowerOpKind kind, const std::string& name) { return {kind, host(name), n2}; }
  // Returns the result of the node's open power operation, with this status from its BMC.
  PowerOperationResult bmc_reports(const std::string& name, Power reading) {
    const std::string bmc = "bmc-" + name;
    const OpId op = node_state(name).power.value().id;
    return {op, node_id(name), Outcome::done, {{bmc, reading}}, {bmc}, ""};
  }
  ChangeConfiguration change() { return {state().config.version}; }
  void delete_vm(const std::string& name) {
    ChangeConfiguration body = change();
    body.deletions = {{ConfigSection::vms, name}};
    must(body);
  }
  // Returns the history events of one kind, oldest first.
  std::vector<HistoryEvent> events(EventKind kind) {
    std::vector<HistoryEvent> found;
    for (const auto& [sequence, event] : state().history) {
      if (event.kind == kind) found.push_back(event);
    }
    return found;
  }
};

}  // namespace clusterd::test

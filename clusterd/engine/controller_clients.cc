// Local clients: what they ask for becomes log entries, and is answered when it is safe.
#include <algorithm>
#include <utility>

#include "clusterd/base/archive.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/controller_impl.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/planner.h"
#include "clusterd/engine/protection.h"
#include "clusterd/engine/start_retry.h"
#include "clusterd/engine/upgrade.h"

namespace clusterd {
namespace {

std::uint64_t command_of(const Body& body) {
  return std::visit(overloaded{[](const ChangeConfiguration& b) { return b.command; },
                               [](const OrderVm& b) { return b.command; },
                               [](const OrderNode& b) { return b.command; },
                               [](const AcceptState& b) { return b.command; },
                               [](const OrderCluster& b) { return b.command; },
                               [](const auto&) { return std::uint64_t{0}; }},
                    body);
}

void sign(Body& body, std::uint64_t command, const std::string& by) {
  std::visit(
      [&](auto& order) {
        if constexpr (requires { order.by; }) {
          order.command = command;
          order.by = by;
        }
      },
      body);
}

void join(ControlReply& reply, const ControlReply& other) {
  if (!other.message.empty()) add_to_list(reply.message, other.message, "; ");
  reply.code = std::max(reply.code, other.code);
}

}  // namespace

void Controller::Impl::on(const ClientRequest& event) {
  asker = event.who;
  std::visit([&](const auto& what) { request(event.client, what); }, event.request);
}

void Controller::Impl::on(const ClientGone& event) {
  // What was sent may still happen; nobody waits for it any more.
  std::erase_if(waiters, [&](const auto& waiter) { return waiter.second.client == event.client; });
  if (founding && founding->first == event.client) founding.reset();
}

void Controller::Impl::on(const FenceTestEnded& event) {
  if (event.queue_full) {
    return answer(event.client, ReplyCode::unavailable,
                  "too many fence tests are waiting on this node: try again when they have ended");
  }
  ControlReply reply;
  reply.code = event.ok ? ReplyCode::done : ReplyCode::refused;
  reply.json = event.json;
  effects.push_back(Reply{event.client, std::move(reply)});
}

void Controller::Impl::answer(ClientId client, ReplyCode code, std::string message, bool more) {
  effects.push_back(Reply{client, ControlReply{code, std::move(message), {}, more}});
}

// Reading requests are answered by the daemon from state(); they do not come here.
template <class Reading>
void Controller::Impl::request(ClientId client, const Reading&) {
  answer(client, ReplyCode::usage, "this request is not for the controller");
}

void Controller::Impl::request(ClientId client, const InitCluster& what) {
  if (state.cluster != ClusterId{}) {
    answer(client, ReplyCode::refused, "this node belongs to cluster " + state.name + " already");
    return;
  }
  if (!view) {
    answer(client, ReplyCode::unavailable, "Corosync has not told a membership yet");
    return;
  }
  if (std::string no = check_founding(*view, hellos); !no.empty()) {
    answer(client, view->quorum.quorate ? ReplyCode::refused : ReplyCode::unavailable, no);
    return;
  }
  if (founding) {
    answer(client, ReplyCode::refused, "cluster " + founding->second + " is being founded already");
    return;
  }
  founding = {client, what.name};
}

Waiter* Controller::Impl::enqueue(ClientId client, Body body) {
  if (!may_act()) {
    answer(client, ReplyCode::unavailable,
           waiting.empty() ? "this node is not quorate and synced" : waiting);
    return nullptr;
  }
  const std::uint64_t command = self.incarnation.value + next_command++;
  sign(body, command, asker);
  Waiter& waiter = waiters[command];
  waiter.client = client;
  waiter.body = std::move(body);
  return &waiter;
}

// Of several orders of one client the last to end answers for all.
void Controller::Impl::close_waiter(std::uint64_t command, const ControlReply& reply) {
  Waiter done = std::move(waiters.at(command));
  waiters.erase(command);
  join(done.others, reply);
  const auto other = std::find_if(waiters.begin(), waiters.end(), [&](const auto& one) {
    return one.second.client == done.client;
  });
  if (other == waiters.end()) {
    effects.push_back(Reply{done.client, std::move(done.others)});
  } else {
    join(other->second.others, done.others);
  }
}

void Controller::Impl::request(ClientId client, const ApplyConfiguration& what) {
  enqueue(client, change_of(what));
}

void Controller::Impl::request(ClientId client, const VmCommand& what) {
  std::vector<VmId> vms;
  std::string disabled;
  if (what.group && what.order == VmOrderKind::release) {
    return answer(client, ReplyCode::usage, "a group cannot be released: release each VM by name");
  }
  if (what.group) {
    for (const VmId& vm : vms_of_group(state, what.name)) {
      if (desired(state.vms.at(vm)) != DesiredState::ignored) {
        vms.push_back(vm);
      } else {
        add_to_list(disabled, state.vms.at(vm).name);
      }
    }
  } else if (const auto held = held_vm_by_name(state, what.name);
             held && what.order == VmOrderKind::release) {
    vms.push_back(*held);
  } else if (const auto vm = vm_by_name(state, what.name)) {
    if (!state.vms.at(*vm).tombstone) vms.push_back(*vm);
  }
  if (vms.empty()) {
    answer(client, ReplyCode::refused,
           !disabled.empty() ? "every VM of " + what.name + " is disabled: " + disabled
           : what.group      ? "no VM belongs to a group " + what.name
                             : "there is no VM " + what.name);
    return;
  }
  std::optional<NodeId> to;
  if (!what.to.empty()) {
    to = node_by_name(state, what.to);
    if (!to) {
      answer(client, ReplyCode::refused, no_such_node(state, what.to));
      return;
    }
  }
  for (const VmId& vm : vms) {
    Waiter* const waiter = enqueue(client, OrderVm{vm, what.order, 0, to});
    if (waiter == nullptr) return;  // nor for the others
    if (what.wait) waiter->wait_vm = vm;
    waiter->order = what.order;
    if (!disabled.empty()) {
      waiter->others.message = "disabled, and left alone: " + std::exchange(disabled, {});
    }
  }
}

void Controller::Impl::request(ClientId client, const NodeCommand& what) {
  const auto node = what.name.empty() ? std::optional(self.node) : node_by_name(state, what.name);
  if (!node || !state.nodes.contains(*node)) {
    answer(client, ReplyCode::refused, no_such_node(state, what.name));
    return;
  }
  Waiter* const waiter = enqueue(client, OrderNode{{*node, state.nodes.at(*node).boot},
                                                   what.order,
                                                   what.force,
                                                   0,
                                                   what.until_boot,
                                                   what.reason});
  const bool waits = what.order == NodeOrderKind::drain && what.wait;
  if (waiter != nullptr && waits) waiter->wait_drain = *node;
}

void Controller::Impl::request(ClientId client, const RecoverCluster& what) {
  const auto node = node_by_name(state, what.node);
  if (!node) {
    answer(client, ReplyCode::refused, no_such_node(state, what.node));
    return;
  }
  enqueue(client, AcceptState{*node, 0});
}

void Controller::Impl::request(ClientId client, const ClusterCommand& what) {
  Waiter* const waiter = enqueue(client, OrderCluster{what.order, what.reason, 0});
  const bool waits = what.order == ClusterOrderKind::shutdown && what.wait;
  if (waiter != nullptr) waiter->wait_shutdown = waits;
}

void Controller::Impl::request(ClientId client, const TestFencing& what) {
  if (!what.node.empty() && !node_by_name(state, what.node)) {
    answer(client, ReplyCode::refused, no_such_node(state, what.node));
    return;
  }
  RunFenceTest test;
  test.client = client;
  for (const auto& [id, node] : state.nodes) {
    if (!what.node.empty() && node.name != what.node) continue;
    if (auto levels = devices_of(id, false); !levels.empty()) {
      test.nodes.emplace(node.name, std::move(levels));
    }
  }
  if (test.nodes.empty()) {
    answer(client, ReplyCode::refused, "no fence device is declared" +
                                           (what.node.empty() ? "" : " for " + what.node));
    return;
  }
  effects.push_back(std::move(test));
}

void Controller::Impl::note_delivered(const Body& body, const Applied& applied) {
  const auto waiter = waiters.find(command_of(body));
  if (waiter == waiters.end() || waiter->second.index) return;
  waiter->second.index = state.position.index;
  waiter->second.refusal = applied.refusal;
  waiter->second.note = applied.note;
}

// R28: an order that nobody carries out now is not waited for.
std::optional<ControlReply> Controller::Impl::disarmed_outcome(const VmState& vm) const {
  if (state.armed || vm.operation) return std::nullopt;
  return ControlReply{ReplyCode::refused,
                      "the order for " + vm.name + " stands, and is not carried out now: " +
                          disarm_text(state),
                      {}, false};
}

namespace {

// Returns the refusal for a VM that no node can start. `checked` is the log position of the last
// check, which needs a whole plan.
std::optional<ControlReply> failed_start_reply(const ClusterState& state, const VmId& id,
                                               ClusterTime now, LogIndex& checked) {
  const VmState& vm = state.vms.at(id);
  const auto blocked = report_start_blocked(state, vm, now);
  if (!blocked || class_of(blocked->cause.error) == StartErrorClass::transient) return std::nullopt;
  if (std::exchange(checked, state.position.index) == state.position.index) return std::nullopt;
  const VmPlan plan = plan_vms(state, now);
  const auto planned = std::find_if(plan.placements.begin(), plan.placements.end(),
                                    [&](const Placement& one) { return one.vm == id; });
  const Placement* placement = planned == plan.placements.end() ? nullptr : &*planned;
  if (!starts_exhausted(state, vm, placement, now)) return std::nullopt;
  return ControlReply{ReplyCode::refused, vm.name + ": " + describe(*blocked, vm.name, true)};
}

}  // namespace

// nullopt: not there yet. A wait that cannot end well now is told as progress, once a reason.
std::optional<ControlReply> Controller::Impl::vm_outcome(Waiter& waiter) const {
  const auto found = state.vms.find(*waiter.wait_vm);
  if (found == state.vms.end()) return ControlReply{ReplyCode::done, "it is gone", {}, false};
  const VmState& vm = found->second;
  const auto host = active_on(vm);
  const bool starts = waiter.order == VmOrderKind::start || waiter.order == VmOrderKind::restart;
  const bool stopped = waiter.order == VmOrderKind::stop && vm.holders.empty() && !vm.operation;
  if (vm.hold && (starts || stopped || waiter.order == VmOrderKind::migrate)) {
    // The cluster cannot stop the outside copy. A stop command stands and applies after a release.
    return ControlReply{ReplyCode::refused, vm.name + " is held: " + hold_reason(state, vm)};
  }
  const bool stops = waiter.order == VmOrderKind::stop || waiter.order == VmOrderKind::restart;
  if (stops && vm.stops_failed > 0) {
    return ControlReply{
        ReplyCode::refused, vm.name + ": " + vm.failures.reason + "; it is tried again", {}, false};
  }
  switch (waiter.order) {
    case VmOrderKind::start:
    case VmOrderKind::restart: {
      const bool there = host && !vm.operation && !vm.restart_ordered &&
                         vm.holders.at(*host).state == DomainState::running;
      if (there) {
        return ControlReply{ReplyCode::done, vm.name + " runs on " + node_name(state, host->node),
                            {}, false};
      }
      if (vm.failures.given_up) {
        return ControlReply{ReplyCode::refused, vm.name + " failed: " + vm.failures.reason, {},
                            false};
      }
      if (auto failed = failed_start_reply(state, found->first, cluster_now(), waiter.looked)) {
        return failed;
      }
      if (!should_run(vm)) {
        return ControlReply{ReplyCode::refused,
                            vm.name + " is not to run any more: it was ordered otherwise, or its "
                                      "guest has shut down",
                            {}, false};
      }
      return disarmed_outcome(vm);
    }
    case VmOrderKind::stop:
      if (desired(vm) != DesiredState::stopped) {
        return ControlReply{ReplyCode::refused,
                            vm.name + " is not to be stopped any more: it was ordered otherwise",
                            {}, false};
      }
      if (!vm.holders.empty() || vm.operation) return disarmed_outcome(vm);
      return ControlReply{ReplyCode::done, vm.name + " is stopped", {}, false};
    case VmOrderKind::migrate:
      return move_outcome(waiter, found->first, vm);
    case VmOrderKind::stay:
      if (vm.operation && vm.operation->kind == VmOpKind::take_over) {
        const std::string to = node_name(state, vm.operation->executor.node);
        return ControlReply{ReplyCode::refused, "too late: " + vm.name + " has left for " + to};
      }
      if (vm.operation && is_move(vm.operation->kind)) return std::nullopt;
      return ControlReply{
          ReplyCode::done,
          vm.name + " stays" + (host ? " on " : "") + (host ? node_name(state, host->node) : ""),
          {},
          false};
    case VmOrderKind::enable:
    case VmOrderKind::disable:
      return ControlReply{ReplyCode::done, "", {}, false};
    case VmOrderKind::release:
      return ControlReply{ReplyCode::done, vm.name + " was released", {}, false};
  }
  return std::nullopt;
}

std::optional<ControlReply> Controller::Impl::move_outcome(Waiter& waiter, const VmId& id,
                                                           const VmState& vm) const {
  const auto host = active_on(vm);
  const std::string where = host ? node_name(state, host->node) : "nowhere";
  if (vm.operation) return std::nullopt;
  if (!vm.moving.problem.empty()) {
    return ControlReply{
        ReplyCode::refused, vm.name + " stays on " + where + ": " + vm.moving.problem, {}, false};
  }
  if (!vm.moving.ordered) {
    const auto* order = std::get_if<OrderVm>(&waiter.body);
    const bool there = host && order != nullptr && (!order->to || order->to == host->node);
    return ControlReply{
        there ? ReplyCode::done : ReplyCode::refused, vm.name + " runs on " + where, {}, false};
  }
  if (!should_run(vm)) {
    return ControlReply{ReplyCode::refused, vm.name + " is not moved: it is stopped or disabled"};
  }
  if (waiter.looked == state.position.index) return std::nullopt;
  waiter.looked = state.position.index;
  for (const Move& move : plan_moves(state, cluster_now()).moves) {
    const auto* none = std::get_if<NoCandidate>(&move.result);
    if (move.vm != id || none == nullptr) continue;
    return ControlReply{
        ReplyCode::refused,
        vm.name + " cannot move now: " + sentence(state, *none) + "; it moves when it can",
        {},
        false};
  }
  return disarmed_outcome(vm);
}

// Each thing once.
void Controller::Impl::tell_progress(Waiter& waiter, std::string progress) {
  if (progress == waiter.told) return;
  waiter.told = progress;
  answer(waiter.client, ReplyCode::done, std::move(progress), true);
}

// A daemon that is being restarted is back in a moment, another one perhaps never.
void Controller::Impl::tell_missing_daemon(Waiter& waiter) {
  const VmState& vm = state.vms.at(*waiter.wait_vm);
  for (const auto& [host, sighting] : vm.holders) {
    const bool away = state.view.ring_only.contains(host.node);
    if (!away && !state.nodes.at(host.node).facts.no_quorum) continue;
    const char* const what = away ? " waits for the daemon on " : " waits for a quorum on ";
    return tell_progress(waiter, vm.name + what + node_name(state, host.node));
  }
  const auto blocked = report_start_blocked(state, vm, cluster_now());
  if (!blocked) return;
  tell_progress(waiter, vm.name + " has not started yet: " + describe(blocked->cause.error, {}));
}

// nullopt: some still run.
std::optional<ControlReply> Controller::Impl::shutdown_outcome(Waiter& waiter) {
  if (waiter.looked == state.position.index) return std::nullopt;
  waiter.looked = state.position.index;
  if (!state.shut_down) {
    return ControlReply{ReplyCode::refused, "the cluster is not shut down any more", {}, false};
  }
  std::string going;
  std::string others;
  for (const auto& [id, vm] : state.vms) {
    if (desired(vm) == DesiredState::ignored && active_on(vm)) add_to_list(others, vm.name);
    if (desired(vm) != DesiredState::stopped || (vm.holders.empty() && !vm.operation)) continue;
    if (vm.stops_failed > 0) {
      return ControlReply{ReplyCode::refused,
                          vm.name + ": " + vm.failures.reason + "; it is tried again",
                          {},
                          false};
    }
    add_to_list(going, vm.name);
  }
  for (const Undeclared& found : undeclared_domains(state)) {
    add_to_list(others, found.domain.name + " on " + node_name(state, found.node));
  }
  if (going.empty()) {
    return ControlReply{ReplyCode::done,
                        (others.empty() ? "every VM is stopped, and the hosts may be switched off"
                                        : "every VM is stopped but those that are disabled or not "
                                          "declared, which you have to stop yourself: " +
                                              others) +
                            "; `clusterctl cluster start` starts the VMs again",
                        {},
                        false};
  }
  if (!state.armed) return ControlReply{ReplyCode::refused, disarm_text(state), {}, false};
  tell_progress(waiter, "not stopped yet: " + going);
  return std::nullopt;
}

namespace {

// VMs that run on this host, and that nobody moves or stops: they would go down with it.
std::vector<std::string> left_alone(const ClusterState& state, NodeId node,
                                    const std::set<VmId>& named) {
  std::vector<std::string> lines;
  for (const auto& [id, vm] : state.vms) {
    const auto here = active_on(vm);
    if (!here || here->node != node || named.contains(id)) continue;
    std::string why = ": it cannot be moved as it is now";
    if (desired(vm) == DesiredState::stopped) why = ": it is to be stopped, and has not been yet";
    if (desired(vm) == DesiredState::ignored) why = ": it is disabled, and nobody moves it";
    if (vm.tombstone) why = ": it was deleted, and nobody moves it";
    lines.push_back(vm.name + why);
  }
  for (const auto& [id, vm] : state.nodes.at(node).facts.undeclared) {
    lines.push_back(vm.name + ": it is not declared, and nobody moves it");
  }
  return lines;
}

}  // namespace

// Who leaves a drained node is told as it happens; the answer comes when only those are left who
// cannot, or are declared to stay.
std::optional<ControlReply> Controller::Impl::drain_outcome(Waiter& waiter) {
  if (waiter.looked == state.position.index) return std::nullopt;
  waiter.looked = state.position.index;
  const NodeId node = *waiter.wait_drain;
  const std::string name = node_name(state, node);
  if (!state.nodes.at(node).maintenance) {
    return ControlReply{ReplyCode::refused, name + " is not drained any more", {}, false};
  }
  std::string going;
  std::string staying;
  bool hindered = false;
  std::set<VmId> named;
  for (const auto& [id, vm] : state.vms) {
    // Who has left it and does not run anywhere yet is still on the way.
    const auto on = [&](const auto& holder) { return holder.first.node == node; };
    const bool here = std::any_of(vm.holders.begin(), vm.holders.end(), on) ||
                      (vm.last_host && vm.last_host->node == node && !active_on(vm));
    if (!here || !(vm.operation || vm.leftover)) continue;
    add_to_list(going, vm.name);
    named.insert(id);
  }
  for (const Move& move : plan_moves(state, cluster_now()).moves) {
    if (move.from.node != node) continue;
    named.insert(move.vm);
    const std::string& vm = state.vms.at(move.vm).name;
    const auto* none = std::get_if<NoCandidate>(&move.result);
    if (none == nullptr) {
      add_to_list(going, vm);
      continue;
    }
    hindered = hindered || !none->excluded.empty();
    staying += "\n  " + vm + ": " + sentence(state, *none);
  }
  for (const std::string& line : left_alone(state, node, named)) {
    hindered = true;
    staying += "\n  " + line;
  }
  if (!going.empty() && state.armed) {
    tell_progress(waiter, "leaving " + name + ": " + going);
    return std::nullopt;
  }
  if (!going.empty()) return ControlReply{ReplyCode::refused, disarm_text(state), {}, false};
  if (staying.empty()) return ControlReply{ReplyCode::done, name + " is empty", {}, false};
  return ControlReply{hindered ? ReplyCode::refused : ReplyCode::done,
                      "everybody has left " + name + " but:" + staying,
                      {},
                      false};
}

// What only this node had applied when it was cut off is not in the state that it takes over.
void Controller::Impl::answer_the_cut_off() {
  std::vector<std::uint64_t> applied;
  for (const auto& [command, waiter] : waiters) {
    if (waiter.index && !waiter.confirmed) applied.push_back(command);
  }
  for (const std::uint64_t command : applied) {
    close_waiter(command, {ReplyCode::unknown,
                           "this node was cut off before the others had confirmed it: "
                           "`clusterctl history` tells whether they know of it",
                           {},
                           false});
  }
}

// R11: an answer rests on what every synced member has made durable.
void Controller::Impl::answer_clients() {
  if (founding && synced_here()) {
    answer(founding->first, ReplyCode::done, "cluster " + state.name + " is founded");
    founding.reset();
  }
  for (auto next = waiters.begin(); next != waiters.end();) {
    const auto current = next++;
    Waiter& waiter = current->second;
    if (!waiter.index) {
      // Not delivered, or void: asked again as soon as this node may.
      if (!may_act()) continue;
      const std::string no = needs_upgrade(state, level_of(waiter.body));
      if (no.empty()) {
        multicast_once(waiter.body);
      } else {
        close_waiter(current->first, {ReplyCode::refused, no, {}, false});
      }
      continue;
    }
    if (!waiter.refusal.empty()) {
      close_waiter(current->first, {ReplyCode::refused, waiter.refusal, {}, false});
      continue;
    }
    if (!may_act() || !stable(*waiter.index) || !durable_everywhere(*waiter.index)) continue;
    waiter.confirmed = true;
    if (state.view.authority == Authority::entitled) continue;  // for a moment
    ControlReply reply;
    if (waiter.wait_vm) {
      const auto outcome = vm_outcome(waiter);
      if (!outcome) {
        tell_missing_daemon(waiter);
        continue;
      }
      reply = *outcome;
    } else if (waiter.wait_drain) {
      const auto outcome = drain_outcome(waiter);
      if (!outcome) continue;
      reply = *outcome;
    } else if (waiter.wait_shutdown) {
      const auto outcome = shutdown_outcome(waiter);
      if (!outcome) continue;
      reply = *outcome;
    }
    const bool lasting = std::holds_alternative<ChangeConfiguration>(waiter.body) ||
                         std::holds_alternative<OrderVm>(waiter.body) ||
                         std::holds_alternative<OrderCluster>(waiter.body);
    const bool restricted = state.view.authority == Authority::restricted;
    if (lasting && restricted && reply.code == ReplyCode::done) {
      add_to_list(reply.message,
                  "the nodes that are not here do not know of it, and may meet without this one: "
                  "look again when `clusterctl status` waits for nothing",
                  "; ");
    }
    if (!waiter.note.empty()) add_to_list(reply.message, waiter.note, "; ");
    close_waiter(current->first, reply);
  }
}

}  // namespace clusterd

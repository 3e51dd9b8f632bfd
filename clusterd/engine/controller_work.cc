// What this node does and sees: operations it executes, reports, inventory, and planning.
#include <algorithm>

#include "clusterd/engine/controller_impl.h"
#include "clusterd/engine/hold.h"

namespace clusterd {
namespace {

constexpr Duration kListAgain{2000};
constexpr Duration kLookDelayMost{30000};
constexpr Duration kPowerFades{2000};
constexpr std::size_t kRemembered = 4096;  // operations that this daemon has carried out

}  // namespace

// ---- executing -------------------------------------------------------------------------------

// R1: an intent is carried out only when every synced member has applied it and has made durable
// what it rests on; epoch and quorum are checked at this very moment.
void Controller::Impl::dispatch() {
  if (!may_act() || lease_is_over()) return stay_without_quorum();
  for (const ReplicaIndex::Vm& vm : indexed().busy) {
    dispatch_vm(vm.id, *vm.state);
    if (vm.state->leftover) dispatch_move(vm.id, *vm.state, *vm.state->leftover);
  }
  for (const NodeId id : indexed().under_power_operation) dispatch_power(id, state.nodes.at(id));
}

// False if this daemon has carried it out before: it then took over an older state, in which the
// operation is still open (S2).
bool Controller::Impl::first_time(const OpId& op) {
  if (!carried_out.insert(op).second) return false;
  if (carried_out.size() > kRemembered) carried_out.erase(carried_out.begin());
  return true;
}

void Controller::Impl::dispatch_vm(const VmId& id, const VmState& vm) {
  if (vm.operation && is_move(vm.operation->kind)) return dispatch_move(id, vm, *vm.operation);
  if (!vm.operation || vm.operation->executor != self_host()) return;
  const VmOperation& operation = *vm.operation;
  if (vm_operations.contains(operation.id)) return;
  if (!stable(operation.id.index) || !durable_everywhere(state.durable_floor)) return;
  // A majority that has never heard of it could wake beside a restricted view (R8, seed 1618). What
  // counted before a disarm is carried out (R28).
  if (operation.kind == VmOpKind::start && !view_brake(state).empty()) return;
  const bool conditional =
      operation.cause == Cause::unhealthy || operation.cause == Cause::io_error;
  if (conditional && !seen.contains(id)) return;  // a new daemon, which knows nothing of it yet
  if (operation.cause == Cause::io_error && !had_last_chance(id, vm)) return;
  LocalVmOperation& local = open_local(id, operation);
  const bool first = first_time(operation.id);
  const std::string well = conditional ? recovered(id, operation.cause) : "";
  if (first && !well.empty()) {
    local.ended = true;
    wake_at(now);  // it is told in the next step
    local.closing =
        VmClosed{operation.id, id, Outcome::failed_without_effect, DomainState::running, well};
    return;
  }
  if (first && operation.kind == VmOpKind::stop) {
    const Duration patience = shutdown_patience(state, vm, operation.cause);
    effects.push_back(DispatchStop{operation.id, id, patience, timers().destroy_timeout,
                                   operation.cause,
                                   conditional ? std::optional(findings(id, vm)) : std::nullopt});
    return;
  }
  const VmDeclaration* declaration = vm_declaration(state, vm);
  const bool ours = operation.executor_incarnation == self.incarnation;
  const bool alone = std::all_of(vm.holders.begin(), vm.holders.end(), [&](const auto& holder) {
    return holder.first == self_host();
  });
  if (!first || !ours || !alone || vm.hold || declaration == nullptr) {
    // It may have begun earlier, or somebody has reported it since the intent: take the grant back
    // and find out (R4, R5, R23).
    if (!alone) local.closing.detail = "another host was found to hold it";
    if (vm.hold) local.closing.detail = "the VM was held before the start began";
    find_out(operation.id, local);
    return;
  }
  effects.push_back(DispatchStart{operation.id, id, vm.name, vm.generation,
                                  state.config.domain_xml.at(declaration->domain.xml),
                                  timers().start_timeout});
}

std::vector<std::vector<NamedDevice>> Controller::Impl::devices_of(NodeId node, bool flat) const {
  std::vector<std::vector<NamedDevice>> levels;
  const NodeDeclaration* declaration = node_declaration(state, node);
  if (declaration == nullptr) return levels;
  for (const auto& names : declaration->fencing) {
    if (!flat || levels.empty()) levels.emplace_back();
    for (const std::string& name : names) {
      const auto device = state.config.fence_devices.find(name);
      if (device != state.config.fence_devices.end()) {
        levels.back().push_back(NamedDevice{name, device->second});
      }
    }
  }
  return levels;
}

void Controller::Impl::dispatch_power(NodeId id, const NodeState& node) {
  if (node.power->executor != self_host()) return;
  const PowerOperation& operation = *node.power;
  if (power_operations.contains(operation.id)) return;
  if (!stable(operation.id.index) || !durable_everywhere(state.durable_floor)) return;
  LocalPowerOperation& local = power_operations[operation.id];
  if (!first_time(operation.id)) {
    local.ended = true;
    local.closing = PowerClosed{operation.id, id, Outcome::unknown, {}, {},
                                "its executor carried it out and took an older state since"};
    return;
  }
  // Counted, but not begun: a disarm calls it off (R28). An order stands.
  const bool ordered = node.fence_ordered || (node.loss && node.loss->ordered);
  if (!state.armed && !ordered && operation.kind != PowerOpKind::read_power) {
    local.ended = true;
    local.closing = PowerClosed{operation.id, id, Outcome::failed_without_effect, {}, {},
                                disarm_text(state)};
    wake_at(now);  // it is told in the next step
    return;
  }
  // A living host is read on all its devices (calibration), a lost one level by level.
  const bool flat = operation.kind == PowerOpKind::read_power && in_view(state, operation.target);
  std::vector<std::vector<NamedDevice>> levels = devices_of(id, flat);
  // A level whose "off" proves nothing (R17) comes last: it would hide those after it.
  std::stable_partition(levels.begin(), levels.end(), [&](const std::vector<NamedDevice>& level) {
    if (operation.kind == PowerOpKind::power_on) return true;
    return std::all_of(level.begin(), level.end(), [&](const NamedDevice& device) {
      return off_counts(node, device.name, operation.target.boot);
    });
  });
  effects.push_back(DispatchPower{operation.id, operation.kind, id, node_name(state, id),
                                  std::move(levels), timers().fence_retries});
}

// nullptr: the state has closed it.
const VmOperation* Controller::Impl::open_operation(const VmId& vm, const OpId& op) const {
  const auto known = state.vms.find(vm);
  if (known == state.vms.end()) return nullptr;
  for (const auto* open : {&known->second.operation, &known->second.leftover}) {
    if (*open && (*open)->id == op) return &**open;
  }
  return nullptr;
}

// The state closed what we execute: a boot came back, or it was proven dead by other means.
void Controller::Impl::cancel_stale() {
  if (!activated || !member_synced) return;
  for (auto local = power_operations.begin(); local != power_operations.end();) {
    const bool open = std::any_of(state.nodes.begin(), state.nodes.end(), [&](const auto& node) {
      return node.second.power && node.second.power->id == local->first;
    });
    if (open) {
      ++local;
      continue;
    }
    if (!local->second.ended) effects.push_back(CancelPower{local->first});
    local = power_operations.erase(local);
  }
  std::erase_if(vm_operations, [&](const auto& local) {
    const VmOperation* open = open_operation(local.second.vm, local.first);
    return open == nullptr || open->kind != local.second.kind;
  });
}

void Controller::Impl::on(const VmOperationEnded& event) {
  if (purge_stopped(event)) return;
  const auto found = vm_operations.find(event.op);
  if (found == vm_operations.end()) return;
  LocalVmOperation& local = found->second;
  if (local.ended) return;
  local.closing =
      VmClosed{event.op, event.vm, event.outcome, event.state, event.detail, {}, event.evidence};
  local.closing.start_error = event.start_error;
  local.closing.external = event.external;
  if (!local.ended_for.empty()) local.closing.detail = local.ended_for;
  const auto cause = stop_causes.find(event.vm);
  if (local.kind == VmOpKind::migrate && cause != stop_causes.end()) {
    local.closing.cause = cause->second;
  }
  if (event.outcome == Outcome::unknown) {
    // Told at once, then looked for until libvirt tells the truth.
    if (activated && member_synced) multicast(local.closing);
    local.look_again = std::max(local.look_again, now);  // what fails at once keeps its back-off
    return;
  }
  local.ended = true;
  look_anew(event.vm);
}

void Controller::Impl::look_after_unknown() {
  for (auto& [op, local] : vm_operations) {
    const bool unknown = !local.ended && local.closing.op == op;
    if (!unknown || local.look != 0) continue;
    if (now < local.look_again) {
      wake_at(local.look_again);
      continue;
    }
    find_out(op, local);
  }
}

void Controller::Impl::on(const PowerOperationEnded& event) {
  if (end_early(event)) return;
  const auto found = power_operations.find(event.op);
  if (found == power_operations.end() || found->second.ended) return;
  found->second.ended = true;
  found->second.ended_at = now;
  found->second.closing =
      PowerClosed{event.op, event.target, event.outcome, event.readings, event.level, event.detail};
}

// Whoever a miswired device has switched off answers no more. He is found missing before the "off"
// of the other one is told, and the state knows of both (R17). A ring that has lost a member orders
// little more, but a token that was held up goes one more round, and would take the "off" along.
bool Controller::Impl::others_are_there(const OpId& op, const LocalPowerOperation& local) {
  const auto& open = state.nodes.at(local.closing.target).power;
  const bool fenced = open && open->id == op && open->kind == PowerOpKind::fence;
  if (!fenced || local.closing.outcome != Outcome::done) return true;
  if (local.called != LogIndex{}) return stable(local.called);
  // A target that is in the ring after all this refutes its devices: a relay may take a moment.
  if (view->ring.contains(local.closing.target) && now < local.ended_at + kPowerFades) {
    wake_at(local.ended_at + kPowerFades);
  } else {
    multicast_once(Advance{op});
  }
  return false;
}

void Controller::Impl::close_operations() {
  if (!activated || !member_synced) return;
  for (const auto& [op, local] : vm_operations) {
    if (local.ended) multicast_once(local.closing);
  }
  for (const auto& [op, local] : power_operations) {
    if (local.ended && others_are_there(op, local)) multicast_once(local.closing);
  }
}

// ---- seeing ----------------------------------------------------------------------------------

void Controller::Impl::on(const DomainChanged& event) {
  if (!state.vms.contains(event.vm)) return look_at_undeclared(event.vm);
  // What keeps this host from work may be the definition that somebody has just removed.
  if (!facts.problem.empty()) list_needed = true;
  if (event.cause != StopCause::none) stop_causes[event.vm] = event.cause;
  look(event.vm);
}

void Controller::Impl::look(const VmId& vm) {
  const auto known = state.vms.find(vm);
  if (known == state.vms.end()) return;
  if (const auto pending = looks.find(vm); pending != looks.end()) {
    pending->second.again = true;
    return;
  }
  looks[vm] = PendingLook{next_look, known->second.generation, false, {}};
  effects.push_back(LookUp{vm, next_look++});
}

// Whatever runs here is told, so that nobody finds out in a failover that it was not protected.
void Controller::Impl::look_at_undeclared(const VmId& vm) {
  if (listing) changed_meanwhile.insert(vm);
  if (listing || !listed) return;
  if (const auto pending = looks.find(vm); pending != looks.end()) {
    pending->second.again = true;
    return;
  }
  looks[vm] = PendingLook{next_look, {}, false, {}};
  effects.push_back(LookUp{vm, next_look++, true});
}

void Controller::Impl::note_undeclared(const LookedUp& event, bool again) {
  if (!event.found) {
    list_needed = true;  // one list tells of all that libvirt did not describe in time
    return;
  }
  const auto& domain = event.found->undeclared;
  const bool room = facts.undeclared.size() < kUndeclaredLimit;
  if (!domain) {
    facts.undeclared.erase(event.vm);
  } else if (room || facts.undeclared.contains(event.vm)) {
    facts.undeclared[event.vm] = *domain;
  }
  if (again) look_at_undeclared(event.vm);
}

// An operation ended: what was seen, or asked, while it was under way may be older than its effect.
void Controller::Impl::look_anew(const VmId& vm) {
  seen.erase(vm);
  looks.erase(vm);
  listing_generations.erase(vm);
  look(vm);
}

void Controller::Impl::on(const LookedUp& event) {
  if (purge_looked(event)) return;
  for (auto& [op, local] : vm_operations) {
    if (local.look == 0 || local.look != event.look) continue;
    local.look = 0;
    if (!event.found) {
      local.closing = VmClosed{op,
                               local.vm,
                               Outcome::unknown,
                               DomainState::absent,
                               "libvirt does not tell whether it runs",
                               {},
                               local.closing.evidence,
                               local.closing.start_error};
      local.look_again = now + local.look_delay;
      local.look_delay = std::min(local.look_delay * 2, kLookDelayMost);
      return;
    }
    const DomainState found = event.found->state;
    const auto outcome = seen_end(local, found);
    if (!outcome) {
      local.closing.op = op;
      local.look_again = now + local.look_delay;
      const bool open = open_operation(local.vm, op) != nullptr;
      if (local.kind != VmOpKind::migrate && open && may_act() && !lease_is_over()) {
        carry_out_here(op, local);
        local.look_delay = std::min(local.look_delay * 2, kLookDelayMost);
      }
      return;
    }
    std::string detail = local.closing.detail;
    if (detail.empty()) detail = "it was begun earlier";
    const VmClosed& earlier = local.closing;
    local.closing =
        VmClosed{op, local.vm, *outcome, found, detail, {}, earlier.evidence, earlier.start_error};
    local.closing.external = event.found->external;
    if (const auto cause = stop_causes.find(local.vm);
        local.kind == VmOpKind::migrate && cause != stop_causes.end()) {
      local.closing.cause = cause->second;
    }
    local.ended = true;
    look_anew(event.vm);
    return;
  }
  const auto pending = looks.find(event.vm);
  if (pending == looks.end() || pending->second.look != event.look) return;
  const PendingLook done = pending->second;
  looks.erase(pending);
  const auto vm = state.vms.find(event.vm);
  if (vm == state.vms.end()) return note_undeclared(event, done.again);
  if (event.found) {
    const StopCause cause = stop_causes.count(event.vm) != 0 ? stop_causes[event.vm]
                                                             : StopCause::none;
    const bool absent = event.found->state == DomainState::absent;
    // A process that outlives its domain may be the end of the run that the cause describes.
    const bool exists = !absent && event.found->state != DomainState::unknown;
    if (exists && !done.again) stop_causes.erase(event.vm);  // of an earlier run
    listing_generations.erase(event.vm);  // an inventory under way may have looked earlier
    if (done.again) look(event.vm);
    note_seen(event.vm, {event.found->state, event.found->agent, absent ? cause : StopCause::none,
                         done.generation, event.found->external});
  } else {
    looks[event.vm].retry = now + kLookDelay;
  }
}

void Controller::Impl::note_seen(const VmId& vm, const Seen& found) {
  const Seen before = std::exchange(seen[vm], found);
  const bool unknown = found.state == DomainState::unknown;
  // The last inventory may have reported that process as this node's problem.
  if (before.state == DomainState::unknown && !unknown) list_needed = true;
  const bool polled = unknown || found.external == ExternalMigration::in_progress;
  if (polled && !looks.contains(vm)) looks[vm].retry = now + kLookDelay;
}

// A libvirt that does not tell what a VM does may go on like that for hours.
void Controller::Impl::retry_looks() {
  for (auto next = looks.begin(); next != looks.end();) {
    const auto [vm, pending] = *next++;
    if (!pending.retry) continue;
    if (now < *pending.retry) {
      wake_at(*pending.retry);
      continue;
    }
    looks.erase(vm);
    look(vm);
  }
}

void Controller::Impl::on(const HypervisorConnection& event) {
  hypervisor_up = event.up;
  hypervisor_problem = event.up ? "" : "libvirt is not reachable: " + event.problem;
  if (event.up) list_needed = true;
  facts.problem = hypervisor_problem;
}

// R10: before a member has told every domain it sees, nothing is planned on it.
void Controller::Impl::take_inventory() {
  if (!synced_here() || !hypervisor_up) return;
  if (!list_needed || listing) return;
  if (now < list_again) {
    wake_at(list_again);
    return;
  }
  list_needed = false;
  listing = next_look++;
  listing_generations.clear();
  ListDomains order;
  order.look = *listing;
  for (const auto& [id, vm] : state.vms) {
    listing_generations[id] = vm.generation;
    order.known.insert(id);
  }
  effects.push_back(std::move(order));
}

void Controller::Impl::on(const DomainsListed& event) {
  if (!listing || event.look != *listing) return;
  listing.reset();
  if (!event.ok) {
    list_needed = true;
    list_again = now + kListAgain;
    return;
  }
  for (const auto& [id, generation] : listing_generations) {
    // The list may overtake the look that the end of a guest has asked for.
    const bool told = looks.contains(id) && stop_causes.contains(id);
    const StopCause cause = told ? stop_causes.at(id) : seen[id].cause;
    seen[id] = Seen{DomainState::absent, false, cause, generation};
  }
  for (const DomainObservation& domain : event.domains) {
    const auto asked = listing_generations.find(domain.vm);
    if (asked == listing_generations.end()) continue;
    const StopCause cause =
        domain.state == DomainState::absent ? seen[domain.vm].cause : StopCause::none;
    note_seen(domain.vm, {domain.state, domain.agent, cause, asked->second, domain.external});
  }
  facts = event.facts;
  listed = true;
  for (const VmId& vm : std::exchange(changed_meanwhile, {})) look_at_undeclared(vm);
}

namespace {

// A reason alone makes no new report, as it may change with every check; but that nothing has ever
// answered is one.
bool says_the_same(const Report& word, const Sighting& known) {
  const bool reason_counts = word.health == Health::none || word.health == Health::unknown;
  return word.state == known.state && word.agent == known.agent && word.health == known.health &&
         word.answered == known.answered &&
         is_migrating_out(word, known.migrating_out) == known.migrating_out &&
         (!reason_counts || word.health_reason == known.health_reason);
}

}  // namespace

// While an operation on it is under way a guest is not watched, and keeps the last verdict.
Report Controller::Impl::report_of(const ReplicaIndex::Vm& vm, const Seen& mine) const {
  Report word{vm.id, mine.generation, mine.state, mine.cause, mine.agent, {}, {}, {}};
  word.external = mine.external;
  if (mine.state == DomainState::absent) return word;
  const bool busy = vm.state->operation.has_value();
  if (mine.state == DomainState::crashed && !busy && health_policy(state, *vm.state) != nullptr) {
    word.health = Health::unhealthy;
    word.health_reason = pause_reason(mine.state);
    return word;
  }
  if (const auto watch = watches.find(vm.id); watch != watches.end()) {
    word.health = watch->second.verdict.health;
    word.health_reason = watch->second.verdict.reason;
    word.answered = answered(watch->second);
    return word;
  }
  if (vm.held == nullptr) return word;
  if (!busy) {
    // It stands still, or nobody may touch it: what has answered is asked again afterwards.
    if (vm.health != nullptr) word.answered = vm.held->answered;
    return word;
  }
  word.health = vm.held->health;
  word.health_reason = vm.held->health_reason;
  word.answered = vm.held->answered;
  return word;
}

// One list for many: they are reported together, and so placed together, by their priorities. If
// lists fail, for the sake of any one domain perhaps, these are asked for one by one.
void Controller::Impl::look_for_new(const std::vector<VmId>& unseen) {
  if (unseen.empty() || listing || !listed || !hypervisor_up) return;
  if (unseen.size() == 1 || list_needed) return look(unseen.front());
  list_needed = true;
  take_inventory();
}

// Level triggered (R7): says again what differs from what the state says about this host, until
// it does not differ any more.
void Controller::Impl::report() {
  if (!synced_here()) return;
  if (!news && (!report_due || now < *report_due)) {
    if (report_due) wake_at(*report_due);
    return;
  }
  news = false;
  report_due.reset();
  facts.no_quorum = !view->quorum.quorate;
  facts.votes = vote_status(view->quorum, self.node);
  const Member* member = synced_member(state, self.node);
  std::erase_if(stop_causes, [&](const auto& s) { return !state.vms.contains(s.first); });
  std::erase_if(facts.undeclared, [&](const auto& d) { return state.vms.contains(d.first); });
  bool complete = !listing && !list_needed;
  std::vector<VmId> unseen;  // declared a moment ago
  auto next = seen.begin();  // both are in the order of their ids
  for (const ReplicaIndex::Vm& row : indexed().vms) {
    const auto& [id, replicated, held, health, awaited] = row;
    while (next != seen.end() && next->first < id) next = seen.erase(next);  // undeclared since
    if (next == seen.end() || next->first != id) {
      if (!looks.contains(id)) unseen.push_back(id);
      complete = false;
      continue;
    }
    const Seen& mine = (next++)->second;
    const bool absent = mine.state == DomainState::absent;
    const bool left_before_boot = mine.external == ExternalMigration::departed &&
                                  was_lost_with(state, id, *replicated, self.node);
    if (absent && !awaited && held == nullptr && !left_before_boot) continue;  // most are elsewhere
    const VmState& vm = *replicated;
    const bool open = vm.operation && vm.operation->executor == self_host();
    const bool moves = vm.operation && is_move(vm.operation->kind);
    if (moves && !awaited && takes_part(*vm.operation, self_host())) continue;
    if (vm.leftover && !awaited && vm.leftover->executor == self_host()) continue;
    if (absent && !awaited && open) continue;
    Report word = report_of(row, mine);
    if (!absent && held != nullptr && says_the_same(word, *held)) continue;
    if (absent && mine.generation != vm.generation) {
      if (hypervisor_up) look(id);
      complete = false;
      continue;
    }
    multicast_once(std::move(word));
    report_due = now + kSendPatience;
  }
  seen.erase(next, seen.end());
  look_for_new(unseen);
  // Reports of this batch stand before it in the group's order.
  const bool first = !member->inventory_done && complete;
  const HostFacts& known = state.nodes.at(self.node).facts;
  const bool other_facts = member->inventory_done && known != facts;
  const bool tells = facts.no_quorum ? !known.no_quorum : listed && (first || other_facts);
  if (!tells) return;
  multicast_once(InventoryDone{facts});
  report_due = now + kSendPatience;
}

// ---- planning --------------------------------------------------------------------------------

// Makes the next move that pays, if clusterd is to do that by itself. What pays is dear to find
// out: it is asked once in a hold, and soon after each move. Gives when to ask again.
std::optional<ClusterTime> Controller::Impl::balance(ClusterTime at) {
  static constexpr Duration kPause{10000};
  const BalanceBrake brake = balance_brake(state, at);
  if (!brake.reason.empty()) return brake.next;
  if (at >= balance_next) {
    const std::optional<MigrateVm> move = next_balance_move(state, at);
    balance_next = at + (move ? kPause : std::max(state.config.cluster.balance.hold, kPause));
    if (move) multicast_once(*move);
  }
  return balance_next;
}

// Plans follow from the state and the time alone: made anew when the state has changed, or time has
// come for what an earlier plan held back or sent in vain.
void Controller::Impl::plan() {
  static constexpr Duration kLatest{30000};
  if (!is_coordinator() || leaving) return;
  if (changed || now >= plan_due) {
    changed = false;
    const ClusterTime at = cluster_now();
    const VmPlan vms = plan_vms(state, at, Detail::omit);
    const PowerPlan power = plan_power(state, at);
    for (const Body& intent : vms.intents) multicast_once(intent);
    for (const OperatePower& intent : power.intents) multicast_once(intent);
    const bool any = !vms.intents.empty() || !power.intents.empty();
    plan_due = now + (any ? kSendPatience : kLatest);
    const std::optional<ClusterTime> balance_due = balance(at);
    for (const auto& next : {vms.next, power.next, balance_due}) {
      if (next) plan_due = std::min(plan_due, now + std::max(*next - at, Duration(1)));
    }
  }
  wake_at(plan_due);
}

}  // namespace clusterd

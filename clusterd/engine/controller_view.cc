// Membership, the log, and state transfer.
#include <algorithm>

#include "clusterd/base/archive.h"
#include "clusterd/engine/controller_impl.h"
#include "clusterd/engine/upgrade.h"

namespace clusterd {
namespace {

constexpr Duration kTransferPatience{30000};

// This state is of another machine, which had the place of this one and is not proven dead.
bool is_successor(const NodeState& node, const NodeIdentity& self) {
  return node.machine != MachineId{} && node.machine != self.machine && node.boot != self.boot &&
         node.boot != BootId{} && !node.dead.contains(node.boot);
}

}  // namespace

void Controller::Impl::hello() {
  Hello said;
  said.name = view->quorum.names.count(self.node) != 0 ? view->quorum.names.at(self.node) : "";
  said.cluster = state.cluster;
  said.machine = self.machine;
  said.boot = self.boot;
  said.feature_level = self.feature_level;
  said.position = state.position;
  const Member* member = member_of(state, self.node);
  said.in_last_activate = member != nullptr && member->phase == MemberPhase::synced;
  // What a machine that is kept out has on its disk opens no view: nobody would be synced (R16).
  const auto known = state.nodes.find(self.node);
  const bool successor = known != state.nodes.end() && is_successor(known->second, self);
  said.condition =
      successor && condition == StoreCondition::intact ? StoreCondition::amnesiac : condition;
  said.unbroken = unbroken;
  said.accepted = state.accepted;
  said.wait_for_all = view->quorum.wait_for_all;
  said.ha_domains = ha_domains;
  said.last_trusted = state.last_trusted;
  hello_sent = now;
  multicast(said);
}

void Controller::Impl::hear(const Delivered& event, const Hello& said) {
  const bool foreign =
      state.cluster != ClusterId{} && said.cluster != ClusterId{} && said.cluster != state.cluster;
  if (foreign) {
    foreigners.insert(event.sender.node);
    waiting = said.name + " belongs to another cluster (" + said.cluster.str() + ")";
    log(waiting + ": it is left out");
    return;
  }
  const bool heard = hellos.contains(event.sender.node);
  if (activated && !heard && reopens(said, opened_by, view_epoch)) {
    log(said.name + " has a newer state than the one that opened this view: it is opened again");
    open_view();
    return;
  }
  hellos[event.sender.node] = HeardHello{said, event.message.incarnation};
  // One of an earlier view that comes only now is not what we have to say.
  if (event.sender.node == self.node && event.message.incarnation == self.incarnation) {
    hello_delivered = member_synced || said.position == state.position;
  }
}

void Controller::Impl::deliver_entry(const LogEntry& entry) {
  const bool own = entry.message.incarnation == self.incarnation;
  if (const auto* activate = std::get_if<Activate>(&entry.message.body)) {
    deliver_activate(entry, *activate);
    return;
  }
  // Void until a view is installed, and for ever if it came from another epoch (R2, R4). Our own
  // is noticed here and asked for anew.
  const bool counts = activated && entry.message.epoch == view_epoch;
  if (own) note_own(entry.message.body);
  news = news || own;
  if (!counts) return;
  const auto* condemn = std::get_if<Condemn>(&entry.message.body);
  const bool condemned = condemn != nullptr && condemn->host == self_host();
  const bool in_force = member_synced && synced_member(state, self.node) != nullptr;
  if (condemned && !in_force) begin_purge();
  if (member_synced) {
    apply_entry(entry);
    return;
  }
  // Nobody takes another state before all have heard of its own: it may be the newer one.
  if (!joining || !hello_delivered) return;
  if (const auto* mark = std::get_if<Mark>(&entry.message.body)) {
    joining->mark = mark->mark;
    joining->buffered.clear();
    return;
  }
  if (joining->mark) joining->buffered.push_back(entry);
}

void Controller::Impl::deliver_activate(const LogEntry& entry, const Activate& activate) {
  std::string no;
  if (activate.admits != activated) {
    no = activated ? "the view is active already" : "the view is not active yet";
  } else if (!activated) {
    no = check_activate(entry.sender, activate, *view, hellos);
  } else if (activate.epoch != next_epoch(hellos, entry.sender, view_epoch)) {
    no = "it does not follow the active epoch";
  }
  if (!no.empty()) {
    log("an Activate of " + node_name(state, entry.sender) + " does not count: " + no);
    return;
  }
  const bool first = !activated;
  activated = true;
  view_epoch = activate.epoch;
  under_way.clear();  // of the epoch before
  if (first) {
    if (!activate.founding) opened_by = hellos.at(entry.sender).hello;
    const auto own = activate.members.find(self.node);
    const bool synced = own != activate.members.end() && own->second.phase == MemberPhase::synced &&
                        own->second.incarnation == self.incarnation;
    if (synced && !activate.founding && opened_by.position != state.position) {
      effects.push_back(Exit{1, "an Activate rests on a Hello that is out of date: starting over"});
      return;
    }
    if (!synced) {
      unbroken = false;
      if (activate.feature_level > self.feature_level) {
        // It could not read the state; what runs here runs on.
        waiting = too_old(self.feature_level, activate.feature_level);
        return;
      }
      joining.emplace();
      waiting = "waits for the state of a synced member";
      return;
    }
    member_synced = true;
  } else if (!member_synced) {
    if (joining && joining->mark) joining->buffered.push_back(entry);
    return;
  }
  acks.clear();
  applied_at.clear();
  floors_at.clear();
  apply_entry(entry);
  const Member* member = member_of(state, self.node);
  if (member != nullptr && !member->inventory_done) list_needed = true;
}

void Controller::Impl::apply_entry(const LogEntry& entry) {
  const ClusterTime before = state.time;
  const Position from = state.position;
  const bool founded = state.cluster == ClusterId{};
  const Applied applied = apply(state_to_change(), entry);
  if (state.time != before || !time_known) time_anchor = now;
  time_known = true;
  if (!applied.refusal.empty()) {
    log("entry " + std::to_string(state.position.index.value) + " of " +
        node_name(state, entry.sender) + " did nothing: " + applied.refusal);
  }
  if (entry.message.incarnation == self.incarnation) {
    if (!applied.refusal.empty()) note_refused(entry.message.body);
    note_delivered(entry.message.body, applied);
  }
  expect_acks(entry.message.body);
  if (const auto* call = std::get_if<Advance>(&entry.message.body)) {
    const auto local = power_operations.find(call->fence);
    if (local != power_operations.end()) local->second.called = state.position.index;
  }
  if (const auto* mark = std::get_if<Mark>(&entry.message.body)) {
    const bool ours = entry.message.incarnation == self.incarnation;
    if (ours && applied.refusal.empty()) effects.push_back(SendSnapshot{mark->mark});
  }
  if (founded) {
    // The first entry of a cluster: a snapshot marks the store as initialised.
    condition = StoreCondition::intact;
    sync_asked = state.position.index;
    effects.push_back(InstallState{sync_asked});
  } else {
    effects.push_back(AppendToLog{});
  }
  note_change(entry.message.body, from);
  after_apply();
}

void Controller::Impl::after_apply() {
  const Member* member = member_of(state, self.node);
  const bool ours = member != nullptr && member->incarnation == self.incarnation;
  if (ours && member->phase == MemberPhase::synced) {
    if (joining) joining.reset();
    unbroken = view->quorum.quorate;
    waiting.clear();
  }
  if (ours && member->phase == MemberPhase::demoted) {
    if (diverged) effects.push_back(SetStateAside{});
    effects.push_back(Exit{1, "the other members set this daemon aside; starting over"});
  }
  if (state.durable_floor > sync_asked) sync_log();
}

// The files that make libvirt's hook guard a VM become durable before the position that knows
// the VM does: nothing can start it anywhere before every synced member guards it (R23).
void Controller::Impl::guard_vms() {
  const bool known = std::equal(state.vms.begin(), state.vms.end(), with_guard.begin(),
                                with_guard.end(),
                                [](const auto& vm, const VmId& id) { return vm.first == id; });
  if (known) return;
  for (const auto& [id, vm] : state.vms) {
    if (!with_guard.insert(id).second) continue;
    guarded.insert(id);
    effects.push_back(Protect{id});
  }
  // An operator may take the file of a deleted VM away: it gets a new one if it is declared again.
  std::erase_if(with_guard, [&](const VmId& id) { return !state.vms.contains(id); });
}

void Controller::Impl::on(SnapshotArrived&& event) {
  if (!joining || joining->caught_up || joining->mark != event.mark) return;
  const bool foreign = state.cluster != ClusterId{} && event.state.cluster != state.cluster;
  if (foreign) {
    waiting = "this host belongs to cluster " + state.cluster.str() +
              ": it does not take the state of another one";
    return;
  }
  // Meant for others: a condemned boot is given none (R21).
  if (is_dead(event.state, self_host())) return;
  answer_the_cut_off();
  std::vector<LogEntry> buffered = std::move(joining->buffered);
  joining->buffered.clear();
  joining->caught_up = true;
  state_to_change() = std::move(event.state);
  last_index = {};  // it may be of this very position, and points into the state before
  for (const LogEntry& entry : buffered) apply(state_to_change(), entry);
  time_anchor = now;
  time_known = true;
  condition = StoreCondition::intact;
  member_synced = true;
  changed = true;
  applied_at.clear();
  digests.clear();
  list_needed = true;
  guard_vms();
  last_ack = Ack{};
  last_awaited = sync_asked = state.position.index;
  installing = durable = sync_asked;  // durable when the effect is carried out, or this daemon ends
  effects.push_back(InstallState{sync_asked});
}

// Again until it counts: a member admitted meanwhile opens an epoch, and what was sent in the one
// before is void (R2).
void Controller::Impl::say_synced() {
  if (!joining || !joining->caught_up) return;
  const Member* member = member_of(state, self.node);
  if (member == nullptr || member->incarnation != self.incarnation) return;
  if (!awaits_state(self.node, *member)) return;
  multicast_once(Synced{state.position.index, state.position.chain});
}

// A condemned boot, another machine under this node id, or a daemon that is too old is given none.
bool Controller::Impl::awaits_state(NodeId id, const Member& member) const {
  const NodeState& node = state.nodes.at(id);
  return member.phase == MemberPhase::joining && member.boot != BootId{} &&
         member.feature_level >= state.feature_level && node.machine == member.machine &&
         !node.dead.contains(member.boot);
}

void Controller::Impl::keep_view() {
  static constexpr Duration kAgain{500};
  if (!view) return;
  const auto ours = [&](const auto& heard) { return heard.second.hello.cluster == state.cluster; };
  if (!hello_delivered) {
    if (now - hello_sent >= kAgain) hello();
    wake_at(hello_sent + kAgain);
  } else if (activated) {
    admit_late();
  } else if (!view->quorum.quorate) {
    waiting = "this node is not quorate: nothing is started, moved or fenced from here";
  } else if (std::ssize(foreigners) > std::ranges::count_if(hellos, ours)) {
    // The quorum is theirs.
    waiting = "this host has the state of cluster " + state.name + " (" + state.cluster.str() +
              "), and more hosts of its ring belong to another cluster: correct corosync.conf, or "
              "stop clusterd here and move its state away to join them";
  } else if (founding && check_founding(*view, hellos).empty()) {
    found();
  } else {
    activate_in_turn();
  }
}

// A member that was silent when the view was installed has spoken: a further Activate brings it
// in as a joiner. So does one when the last old daemon is taken out of corosync.conf.
void Controller::Impl::admit_late() {
  if (!is_coordinator()) return;
  const bool unheard =
      std::any_of(state.view.members.begin(), state.view.members.end(),
                  [](const auto& member) { return member.second.boot == BootId{}; });
  const bool rises = state.feature_level < self.feature_level &&
                     common_level(*view, hellos, state.feature_level) > state.feature_level;
  if (!unheard && !rises) return;
  FlatMap<NodeId, Member> members = state.view.members;
  bool late = rises;
  for (auto& [id, member] : members) {
    const auto heard = hellos.find(id);
    if (member.boot != BootId{} || heard == hellos.end()) continue;
    member.boot = heard->second.hello.boot;
    member.machine = heard->second.hello.machine;
    member.incarnation = heard->second.incarnation;
    member.feature_level = heard->second.hello.feature_level;
    late = true;
  }
  if (!late) return;
  Activate again = build_activate(self.node, *view, hellos, state, cluster_now());
  again.epoch = next_epoch(hellos, self.node, view_epoch);
  again.members = std::move(members);
  again.trusted = state.accepted;
  again.cold = false;
  again.admits = true;
  multicast_once(std::move(again));
}

void Controller::Impl::found() {
  Activate first = build_activate(self.node, *view, hellos, state, cluster_now());
  for (auto& [id, member] : first.members) member.phase = MemberPhase::synced;
  first.trusted = true;
  first.epoch = next_epoch(hellos, self.node, state.position.epoch);
  first.cold = true;
  // Unique without drawing randomness here: boot and incarnation of the founder are random.
  Hasher hasher;
  write(hasher, self.boot);
  write(hasher, self.incarnation);
  Uuid uuid = self.boot.uuid;
  const std::uint64_t salt = hasher.digest().value;
  for (std::size_t i = 0; i < 8; ++i) uuid.bytes[i] ^= static_cast<std::uint8_t>(salt >> (8 * i));
  first.founding = Founding{ClusterId{uuid}, founding->second};
  multicast_once(std::move(first));
}

void Controller::Impl::activate_in_turn() {
  const std::vector<NodeId> order = candidates(hellos);
  const auto mine = std::find(order.begin(), order.end(), self.node);
  if (mine == order.end()) {
    const bool blank = std::all_of(hellos.begin(), hellos.end(), [](const auto& heard) {
      return heard.second.hello.condition == StoreCondition::blank;
    });
    waiting = blank ? "no cluster is founded here yet: run `clusterctl init NAME` on one node"
                    : "waits for a member with an intact state";
    return;
  }
  // Warm: wait for those who were synced; cold: for everybody; at most hello_timeout (R13).
  const bool warm = std::any_of(hellos.begin(), hellos.end(),
                                [](const auto& heard) { return heard.second.hello.unbroken; });
  bool complete = true;
  for (const GroupMember& process : view->members) {
    const bool expected = !warm || synced_member(state, process.node) != nullptr;
    if (expected && !hellos.contains(process.node)) complete = false;
  }
  const auto turn = static_cast<std::int64_t>(mine - order.begin()) + (complete ? 0 : 1);
  Instant due = view_since + timers().hello_timeout * turn;
  Activate activate = build_activate(self.node, *view, hellos, state, cluster_now());
  // Hosts that boot one after the other are quorate before the daemons of a majority are there:
  // what opens now would need an operator's word, and the next Hello may be the one that makes it
  // need none (R10). When nobody more can come there is nothing to wait for.
  const bool all_here = std::all_of(
      view->quorum.names.begin(), view->quorum.names.end(),
      [&](const auto& node) { return hellos.contains(node.first); });
  if (!activate.trusted && !all_here) {
    waiting = "too few hosts with an intact state are here (" + std::to_string(hellos.size()) +
              " of " + std::to_string(view->quorum.names.size()) +
              " daemons): it waits for more of them";
    due += state.config.cluster.startup_wait;
  }
  if (now < due) {
    wake_at(due);
    return;
  }
  if (mine != order.begin()) {
    waiting = "waits for " + hellos.at(order.front()).hello.name +
              ", whose state is the best: `clusterctl status` there tells whether it has a quorum";
  }
  multicast_once(std::move(activate));
}

void Controller::Impl::transfer() {
  if (!is_coordinator()) return;
  std::string who;
  for (const auto& [id, member] : state.view.members) {
    if (!awaits_state(id, member)) continue;
    who += std::to_string(id.value) + "/" + std::to_string(member.incarnation.value) + " ";
  }
  // One transfer at a time for the same joiners in one epoch; a view change voids and renews it,
  // and one that leads nowhere is begun again.
  if (who.empty()) return;
  const auto [begun, fresh] = transfers.emplace(std::to_string(view_epoch.value) + " " + who, now);
  if (!fresh && now - begun->second < kTransferPatience) {
    wake_at(begun->second + kTransferPatience);
    return;
  }
  begun->second = now;
  const std::uint64_t mark = (self.incarnation.value << 16) + next_mark++;
  multicast(Mark{mark});
}

// A view acts on its right to when nobody in it can forget that right: a state that claims a newer
// epoch than the others could otherwise win over what they did meanwhile (seed 3571).
void Controller::Impl::establish() {
  if (state.view.authority != Authority::entitled || !is_coordinator()) return;
  if (!stable(state.durable_floor) || !durable_everywhere(state.durable_floor)) return;
  multicast_once(Establish{});
}

void Controller::Impl::keep_time() {
  static constexpr Duration kEvery{30000};
  if (!is_coordinator()) return;
  if (now - time_anchor >= kEvery) multicast_once(Advance{});
  wake_at(time_anchor + kEvery);
}

}  // namespace clusterd

#include "clusterd/engine/log/view_protocol.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/node_names.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/snapshot_sender.h"
#include "clusterd/notices/replica.h"

namespace clusterd {
namespace {

// After a longer pause, a ring may have formed without this node. Corosync's default token and
// consensus timeouts add up to at least twice this time, and a busy disk delays a daemon for less.
constexpr Duration kSuspensionThreshold{1500};
constexpr Duration kHelloInterval{500};

// Returns those of the named nodes whose armed watchdog needs their daemon. A daemon that cannot
// write cannot disarm it when it stops (R20).
std::vector<std::string> reset_without_daemon(const ClusterState& state,
                                              std::vector<std::string> names) {
  std::erase_if(names, [&](const std::string& name) {
    const auto id = node_by_name(state, name);
    if (!id || !may_be_armed(state.nodes.at(*id))) return true;
    return state.config.cluster.watchdog.renew_outside_ring &&
           state.nodes.at(*id).watchdog->paths != LeasePaths{};
  });
  return names;
}

// Returns whether the state records another machine under this node id that is not confirmed dead.
bool replaces_live_machine(const NodeState& node, const NodeIdentity& self) {
  return node.machine != MachineId{} && node.machine != self.machine && node.boot != self.boot &&
         node.boot != BootId{} && !node.dead.contains(node.boot);
}

}  // namespace

// ---- Events ----

void ViewProtocol::on(StepContext& context, const ViewChanged& event, StoreCondition store) {
  on_awake(context);
  if (!event.quorum.quorate || (view_ && !continues_quorum(*view_, event, was_suspended_))) {
    continuously_quorate_ = false;
  }
  // This membership may be older than the suspension, which then concerns the next one.
  if (!continuously_quorate_) was_suspended_ = false;
  view_ = event;
  open_view(context, store);
}

bool ViewProtocol::on(StepContext&, const QuorumChanged& event) {
  if (!view_) return false;
  view_->quorum = event.quorum;
  if (!event.quorum.quorate) continuously_quorate_ = false;
  return true;
}

bool ViewProtocol::on(StepContext& context, NodeId sender, const ReceivedHello& received,
                      StoreCondition store) {
  const ClusterState& state = context.state();
  const Hello& hello = received.hello;
  if (state.cluster != ClusterId{} && hello.cluster != ClusterId{} &&
      hello.cluster != state.cluster) {
    foreign_nodes_.insert(sender);
    const Notice foreign = notice::node_of_other_cluster(hello.name, hello.cluster.str());
    context.set_waiting(foreign);
    context.log(foreign);
    return false;
  }
  if (is_installed() && !hellos_.contains(sender) && must_reopen_view(hello, opened_by_, epoch_)) {
    context.log(notice::view_reopened(hello.name));
    open_view(context, store);
    return true;
  }
  hellos_[sender] = received;
  // A delayed Hello from an earlier view may describe an older state, and does not count.
  if (sender == context.self().node && received.incarnation == context.self().incarnation) {
    hello_delivered_ = follows_log() || hello.position == state.position;
  }
  return false;
}

void ViewProtocol::on(NodeId sender, const AmendHello& amendment) {
  if (!hellos_.contains(sender)) return;
  hellos_.at(sender).hello.wait_for_all = amendment.wait_for_all;
}

bool ViewProtocol::install(StepContext& context, const LogEntry& entry) {
  const auto& install = std::get<InstallView>(entry.message.body);
  if (const std::optional<Notice> rejection = check(entry.sender, install)) {
    context.log(
        notice::view_proposal_ignored(node_name(context.state(), entry.sender), *rejection));
    return false;
  }
  epoch_ = install.epoch;
  context.forget_proposals();
  if (!is_installed()) {
    enter_view(context, entry.sender, install);
  } else if (auto* joining = std::get_if<Joining>(&phase_);
             joining != nullptr && joining->barrier) {
    joining->buffered.push_back(entry);
  }
  return follows_log();
}

std::optional<Notice> ViewProtocol::check(NodeId sender, const InstallView& install) const {
  if (!is_installed()) {
    if (install.admits_late_members) return notice::view_not_installed_yet();
    return check_install_view(sender, install, *view_, hellos_);
  }
  if (!install.admits_late_members) return notice::view_installed_already();
  if (install.epoch != next_epoch(hellos_, sender, epoch_)) return notice::view_epoch_not_next();
  return std::nullopt;
}

// Chooses this daemon's phase at the first valid InstallView of a membership.
void ViewProtocol::enter_view(StepContext& context, NodeId sender, const InstallView& install) {
  const NodeIdentity& self = context.self();
  // The ring has carried messages since the membership arrived, with no time for a suspension.
  if (context.now() - opened_at_ <= kSuspensionThreshold) was_suspended_ = false;
  if (!install.bootstrap) opened_by_ = hellos_.at(sender).hello;
  const auto own = install.members.find(self.node);
  const bool synced = own != install.members.end() && own->second.phase == MemberPhase::synced &&
                      own->second.incarnation == self.incarnation;
  if (synced && !install.bootstrap && opened_by_.position != context.state().position) {
    phase_ = Excluded{};
    context.emit(Exit{1, notice::exit_hello_outdated()});
    return;
  }
  if (synced) {
    phase_ = Following{};
    return;
  }
  continuously_quorate_ = false;
  if (unwritable_) {
    phase_ = Excluded{};
  } else if (install.feature_level > self.feature_level) {
    phase_ = Excluded{};  // it could not decode the snapshot; its VMs keep running
    context.set_waiting(notice::daemon_too_old(self.feature_level, install.feature_level));
  } else {
    phase_ = Joining{};
    context.set_waiting(notice::waiting_for_snapshot());
  }
}

void ViewProtocol::buffer(const LogEntry& entry) {
  auto* joining = std::get_if<Joining>(&phase_);
  // A node takes no other state before its Hello is delivered, because its own may be newer.
  if (joining == nullptr || !hello_delivered_) return;
  if (const auto* barrier = std::get_if<SnapshotBarrier>(&entry.message.body)) {
    *joining = Joining{barrier->mark, {}};
  } else if (joining->barrier) {
    joining->buffered.push_back(entry);
  }
}

std::optional<std::vector<LogEntry>> ViewProtocol::on(StepContext& context,
                                                      const SnapshotArrived& event) {
  auto* joining = std::get_if<Joining>(&phase_);
  if (joining == nullptr || joining->barrier != event.mark) return std::nullopt;
  const ClusterId& cluster = context.state().cluster;
  if (cluster != ClusterId{} && event.state.cluster != cluster) {
    context.set_waiting(notice::snapshot_of_other_cluster(cluster.str()));
    return std::nullopt;
  }
  // The snapshot is meant for other joiners: a boot that is confirmed dead never rejoins (R21).
  if (is_dead(event.state, context.self_boot())) return std::nullopt;
  std::vector<LogEntry> entries = std::move(joining->buffered);
  phase_ = CaughtUp{};
  return entries;
}

void ViewProtocol::on_applied(StepContext& context, bool diverged) {
  const Member* member = member_of(context.state(), context.self().node);
  if (member == nullptr || member->incarnation != context.self().incarnation) return;
  if (member->phase == MemberPhase::synced) {
    phase_ = Following{};
    continuously_quorate_ = view_->quorum.quorate;
    context.set_waiting(std::nullopt);
  } else if (member->phase == MemberPhase::demoted) {
    if (diverged) context.emit(MoveStateAside{});
    context.emit(Exit{1, notice::exit_demoted()});
  }
}

void ViewProtocol::on_awake(const StepContext& context) {
  was_suspended_ = was_suspended_ || context.now() - last_awake_ > kSuspensionThreshold;
  last_awake_ = context.now();
}

// With the votes of a quorum device, a minority of the nodes can stay quorate. Such nodes must know
// whether they were suspended (see continues_quorum). Only a gap between steps shows that, so the
// steps must be more frequent than kSuspensionThreshold.
Duration ViewProtocol::max_idle_time(const ClusterState& state) const {
  const bool device = state.view.device_votes > 0 || (view_ && view_->quorum.device_votes > 0);
  return Duration(device ? 500 : 30000);
}

bool ViewProtocol::has_member(const GroupMember& process) const {
  return view_ && std::ranges::find(view_->members, process) != view_->members.end();
}

// ---- Proposals ----

void ViewProtocol::open_view(StepContext& context, StoreCondition store) {
  opened_at_ = context.now();
  phase_ = Forming{};
  unwritable_ = store == StoreCondition::unwritable;
  if (unwritable_) context.set_waiting(notice::waiting_for_own_disk());
  hellos_.clear();
  foreign_nodes_.clear();
  hello_delivered_ = false;
  context.forget_proposals();
  send_hello(context, store);
}

void ViewProtocol::send_hello(StepContext& context, StoreCondition store) {
  const ClusterState& state = context.state();
  const NodeIdentity& self = context.self();
  const auto& names = view_->quorum.names;
  Hello hello;
  if (names.contains(self.node)) hello.name = names.at(self.node);
  hello.cluster = state.cluster;
  hello.machine = self.machine;
  hello.boot = self.boot;
  hello.feature_level = self.feature_level;
  hello.position = state.position;
  hello.in_last_view = synced_member(state, self.node) != nullptr;
  // A replacement machine is not synced until the old one is confirmed dead (R16). It reports its
  // state as lost, because no member would be synced in a view that it opened.
  const auto node = state.nodes.find(self.node);
  const bool kept_out = node != state.nodes.end() && replaces_live_machine(node->second, self);
  hello.condition =
      kept_out && store == StoreCondition::intact ? StoreCondition::state_lost : store;
  hello.continuously_quorate = continuously_quorate_;
  hello.accepted = state.is_accepted();
  hello.wait_for_all = view_->quorum.wait_for_all;
  hello.has_protected_domains = has_protected_vms_;
  hello.last_trusted = state.untrusted_after.value_or(OpId{});
  hello_sent_at_ = context.now();
  context.multicast(std::move(hello));
}

void ViewProtocol::amend_hello(StepContext& context) {
  const bool wait_for_all = view_->quorum.wait_for_all;
  if (hellos_.at(context.self().node).hello.wait_for_all == wait_for_all) return;
  if (context.now() - hello_sent_at_ >= kHelloInterval) {
    hello_sent_at_ = context.now();
    context.multicast(AmendHello{wait_for_all});
  }
  context.wake_at(hello_sent_at_ + kHelloInterval);
}

void ViewProtocol::reconcile(StepContext& context, StoreCondition store,
                             const std::string* bootstrap_name) {
  if (!view_) return;
  if (hello_delivered_) amend_hello(context);
  if (!hello_delivered_) {
    if (context.now() - hello_sent_at_ >= kHelloInterval) send_hello(context, store);
    context.wake_at(hello_sent_at_ + kHelloInterval);
  } else if (is_installed()) {
    admit_late_members(context);
  } else if (!unwritable_) {
    form_view(context, bootstrap_name);
  }

  // Synced is repeated until it is applied: if a late member opens a new epoch, it is dropped (R4).
  if (!std::holds_alternative<CaughtUp>(phase_)) return;
  const ClusterState& state = context.state();
  const Member* member = member_of(state, context.self().node);
  if (member != nullptr && member->incarnation == context.self().incarnation &&
      needs_snapshot(state, context.self().node, *member)) {
    context.propose(Synced{state.position.index, state.position.chain});
  }
}

void ViewProtocol::form_view(StepContext& context, const std::string* bootstrap_name) const {
  const ClusterState& state = context.state();
  const auto same_cluster = [&](const auto& entry) {
    return entry.second.hello.cluster == state.cluster;
  };
  if (!view_->quorum.quorate) {
    context.set_waiting(notice::waiting_for_quorum());
  } else if (std::ssize(foreign_nodes_) > std::ranges::count_if(hellos_, same_cluster)) {
    // The quorum belongs to the other cluster.
    context.set_waiting(notice::ring_of_other_cluster(state.name, state.cluster.str()));
  } else if (bootstrap_name != nullptr && !check_bootstrap(*view_, hellos_)) {
    propose_bootstrap(context, *bootstrap_name);
  } else {
    propose_in_turn(context);
  }
}

void ViewProtocol::propose_bootstrap(StepContext& context, const std::string& name) const {
  const NodeIdentity& self = context.self();
  InstallView install = build(context);
  for (auto& [id, member] : install.members) member.phase = MemberPhase::synced;
  install.trusted = true;
  install.epoch = next_epoch(hellos_, self.node, context.state().position.epoch);
  install.cold_start = true;
  // The engine draws no random numbers, so derive the cluster id from the random boot and
  // incarnation.
  Hasher hasher;
  write(hasher, self.boot);
  write(hasher, self.incarnation);
  Uuid uuid = self.boot.uuid;
  const std::uint64_t salt = hasher.digest().value;
  for (std::size_t i = 0; i < 8; ++i) uuid.bytes[i] ^= static_cast<std::uint8_t>(salt >> (8 * i));
  install.bootstrap = Bootstrap{ClusterId{uuid}, name};
  context.propose(std::move(install));
}

std::vector<std::string> ViewProtocol::unwritable_nodes() const {
  std::vector<std::string> names;
  for (const auto& [id, received] : hellos_) {
    if (received.hello.condition == StoreCondition::unwritable)
      names.push_back(received.hello.name);
  }
  return names;
}

// The best candidate proposes first, and each further one waits one hello_timeout longer (R13).
void ViewProtocol::propose_in_turn(StepContext& context) const {
  const ClusterState& state = context.state();
  const std::vector<NodeId> candidates = view_candidates(hellos_);
  const auto own = std::find(candidates.begin(), candidates.end(), context.self().node);
  if (own == candidates.end()) {
    const bool all_blank = std::all_of(hellos_.begin(), hellos_.end(), [](const auto& entry) {
      return entry.second.hello.condition == StoreCondition::blank;
    });
    context.set_waiting(all_blank ? notice::waiting_for_init()
                                  : notice::waiting_for_intact_state());
    return;
  }
  // A running cluster waits for the Hellos of its synced members, and a cold start for all Hellos.
  // Missing ones delay the proposal by one timeout.
  const bool running = std::any_of(hellos_.begin(), hellos_.end(), [](const auto& entry) {
    return entry.second.hello.continuously_quorate;
  });
  const bool complete = std::ranges::all_of(view_->members, [&](const GroupMember& process) {
    const bool expected = !running || synced_member(state, process.node) != nullptr;
    return !expected || hellos_.contains(process.node);
  });
  const auto turn = static_cast<std::int64_t>(own - candidates.begin()) + (complete ? 0 : 1);
  Instant due = opened_at_ + context.timers().hello_timeout * turn;
  InstallView install = build(context);
  // The states of these nodes count again after their repair, however long that takes. A view that
  // opened now would leave the state untrusted, and would need an operator even then (R10).
  if (const auto broken = unwritable_nodes();
      !install.trusted && state.is_accepted() && !broken.empty()) {
    return context.set_waiting(
        notice::waiting_for_repaired_disks(broken, reset_without_daemon(state, broken)));
  }
  // When nodes boot one by one, Corosync is quorate before a majority of the daemons has started. A
  // view that opened now would need an operator's confirmation, which the next Hello may make
  // unnecessary (R10).
  const auto& nodes = view_->quorum.names;
  const bool all_present = std::all_of(
      nodes.begin(), nodes.end(), [&](const auto& node) { return hellos_.contains(node.first); });
  if (!install.trusted && !all_present) {
    context.set_waiting(notice::waiting_for_more_states(hellos_.size(), nodes.size()));
    due += state.config.cluster.startup_wait;
  }
  if (context.now() < due) return context.wake_at(due);
  if (own != candidates.begin()) {
    context.set_waiting(notice::waiting_for_best_state(hellos_.at(candidates.front()).hello.name));
  }
  context.propose(std::move(install));
}

// A further InstallView admits members whose Hello arrived after the view was installed. It also
// raises the feature level when the last old daemon is removed from corosync.conf, and records the
// nodes, votes, names and wait_for_all that a reload of that file has changed.
void ViewProtocol::admit_late_members(StepContext& context) const {
  if (!context.is_coordinator()) return;
  const ClusterState& state = context.state();
  const auto is_late = [&](const auto& entry) {
    return entry.second.boot == BootId{} && hellos_.contains(entry.first);
  };
  const bool level_rises = state.feature_level < context.self().feature_level &&
                           common_level(*view_, hellos_, state) > state.feature_level;
  const auto& members = state.view.voters;
  const QuorumFacts& quorum = view_->quorum;
  const bool reloaded =
      quorum.quorate && (quorum.votes != state.view.votes || has_new_names(state, quorum.names) ||
                         all_wait_for_all(*view_, hellos_) != state.view.wait_for_all);
  if (!level_rises && !reloaded && std::none_of(members.begin(), members.end(), is_late)) return;
  InstallView install = build(context);
  install.epoch = next_epoch(hellos_, context.self().node, epoch_);
  install.members = members;
  for (auto& entry : install.members) {
    if (!is_late(entry)) continue;
    const ReceivedHello& received = hellos_.at(entry.first);
    entry.second.boot = received.hello.boot;
    entry.second.machine = received.hello.machine;
    entry.second.incarnation = received.incarnation;
    entry.second.feature_level = received.hello.feature_level;
    entry.second.phase = unsynced_phase(received.hello);
  }
  install.trusted = state.is_accepted();
  install.cold_start = false;
  install.admits_late_members = true;
  context.propose(std::move(install));
}

InstallView ViewProtocol::build(const StepContext& context) const {
  return build_install_view(context.self().node, *view_, hellos_, context.state(),
                            context.cluster_now());
}

}  // namespace clusterd

#include "clusterd/engine/vm/mirrors/mirror_manager.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/engine/vm/mirrors/next_actions.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

constexpr Duration kFirstActionRetry{250};
constexpr Duration kMirrorProgressInterval{10000};

// Returns the longest pause between two attempts. A guest may be waiting for a change of roles.
Duration longest_pause(MirrorAction action) {
  using enum MirrorAction;
  if (action == promote || action == demote || action == disconnect) return Duration(2000);
  const bool uses_disk = action == create || action == create_zeroed || action == attach ||
                         action == attach_for_rebuild || action == extend || action == wipe ||
                         action == remove;
  return Duration(uses_disk ? 60000 : 10000);
}

// Returns the number of attempts after which a failure is reported. A demotion fails as a matter
// of course until a QEMU or a backup has closed the device.
std::uint32_t tolerated_attempts(MirrorAction action) {
  return action == MirrorAction::demote ? 8 : 3;
}

// M2: a later view must know everything on which this node acts.
bool is_committed(const StepContext& context, const OpId& revision) {
  return context.may_execute() && !view_blocker(context.state()) && context.may_begin(revision);
}

// M1: with the permit, an unforced `drbdadm primary` would make a copy that is only consistent up
// to date, although it may lack writes. A failed observation changes nothing.
bool is_safe_with_permit(const Mirror& mirror, const LocalMirror& local) {
  const MirrorFacts& facts = local.seen.facts;
  if (facts.disk == MirrorDisk::unknown) return local.watch.permit;
  // M6: the permit begins a generation, after which any connection overwrites the marked blocks.
  if (mirror.mismatch != 0 && facts.link != MirrorLink::standalone) return false;
  return facts.primary || facts.disk == MirrorDisk::up_to_date || mirror.awaits_forced_promotion();
}

// M4: returns whether DRBD may have declared a consistent copy up to date only because the peer had
// no disk. `before` is the disk of the previous observation. A new daemon takes it from the log.
bool is_unproven(const StepContext& context, const MirrorObserved& event, MirrorDisk before) {
  const MirrorFacts& facts = event.facts;
  const NodeId self = context.self().node;
  const auto found = context.state().mirrors.find(event.mirror);
  if (found == context.state().mirrors.end() || !found->second.copies.contains(self)) return false;
  const Mirror& mirror = found->second;
  if (mirror.phase != MirrorPhase::mirrored && mirror.phase != MirrorPhase::undecided) return false;
  const CopyObservation* logged = last_observation(context.state(), mirror, self);
  if (before <= MirrorDisk::diskless && logged != nullptr) before = logged->facts.disk;
  return before == MirrorDisk::consistent && facts.disk == MirrorDisk::up_to_date &&
         !facts.primary && facts.peer_disk <= MirrorDisk::diskless;
}

// M8: a copy in service gets new stamps, so the log must first have the result of its old ones.
bool awaits_attachment_record(const StepContext& context, const Mirror& mirror,
                              const MirrorFacts& facts) {
  if (facts.disk <= MirrorDisk::diskless || facts.primary || facts.link != MirrorLink::standalone) {
    return false;
  }
  const CopyObservation* logged = last_observation(context.state(), mirror, context.self().node);
  return logged == nullptr || logged->facts.disk <= MirrorDisk::diskless;
}

void run_first_due(StepContext& context, const std::string& name, LocalMirror& local,
                   const std::vector<MirrorAction>& actions) {
  for (const MirrorAction action : actions) {
    MirrorAttempts& attempts = local.attempts[action];
    if (context.now() < attempts.next) {
      context.wake_at(attempts.next);
      continue;
    }
    if (!attempts.error && context.now() > attempts.next + longest_pause(action)) attempts = {};
    local.running = action;
    return context.emit(RunMirrorAction{name, action, local.seen.facts.volume_id});
  }
}

void select_failure(LocalMirror& local, const std::vector<MirrorAction>& needed) {
  local.seen.failure.reset();
  for (auto& [action, attempts] : local.attempts) {
    if (std::ranges::count(needed, action) == 0) attempts.error.reset();
    if (attempts.error && attempts.count >= tolerated_attempts(action) && !local.seen.failure) {
      local.seen.failure = MirrorFailure{action, *attempts.error};
    }
  }
  // DRBD drops a connection that it refuses only after `connect` has succeeded.
  constexpr std::uint32_t kRefusals = 6;
  MirrorAttempts& connects = local.attempts[MirrorAction::connect];
  if (local.seen.facts.is_connected()) connects.count = 0;
  if (connects.count >= kRefusals && !local.seen.failure)
    local.seen.failure = MirrorFailure{MirrorAction::connect};
}

void report_copy(StepContext& context, const std::string& name, const Mirror& mirror,
                 LocalMirror& local) {
  const NodeId self = context.self().node;
  const MirrorCopy& copy = mirror.copies.at(self);
  ReportMirror entry{name, local.seen};
  // M9: only a hung peer needs this evidence, which costs an entry for each read.
  if (!mirror.copies.at(peer_of(mirror, self)).hangs) entry.observed.facts.reads = 0;
  if (context.state().feature_level < kGuestDeviceLevel) entry.observed.facts.sector_size = 0;
  const MirrorFacts& facts = local.seen.facts;
  // A start must not rely on a role that is being given up.
  if (copy.claim && local.running == MirrorAction::demote) entry.observed.facts.primary = false;
  if (copy.observed && copy.reporter == context.self().incarnation) {
    if (*copy.observed == entry.observed) return;
    CopyObservation progressed = *copy.observed;
    progressed.facts.out_of_sync = facts.out_of_sync;
    progressed.facts.unverified = facts.unverified;
    if (progressed == entry.observed) {
      if (!facts.is_connected()) return;  // every write of the guest changes the counter
      // The first difference that a verification finds is logged at once (M6).
      const bool is_first_mark = copy.observed->facts.out_of_sync == 0 && facts.out_of_sync != 0;
      if (context.now() < local.next_progress && !is_first_mark) {
        return context.wake_at(local.next_progress);
      }
    }
  }
  if (context.propose(std::move(entry))) {
    local.next_progress = context.now() + kMirrorProgressInterval;
  }
}

void operate_copy(StepContext& context, const std::string& name, const Mirror& mirror,
                  LocalMirror& local, bool is_open) {
  if (!mirror.verification && local.seen.facts.link != MirrorLink::verifying) {
    local.seen.verification.reset();
  }
  if (!local.running) {
    const auto needed = next_actions(context.state(), mirror, local.watch.setup, local.seen);
    // The attempts continue, because libvirt may be slower than QEMU, but their failure is normal.
    if (is_open) local.attempts[MirrorAction::demote].error.reset();
    select_failure(local, needed);
    if (is_committed(context, mirror.revision) && !context.stopping() &&
        !awaits_attachment_record(context, mirror, local.seen.facts)) {
      run_first_due(context, name, local, needed);
    }
    if (local.running == MirrorAction::verify) local.beginning = mirror.verification->task;
  }
  report_copy(context, name, mirror, local);
}

}  // namespace

void MirrorManager::on(StepContext& context, const MirrorObserved& event) {
  LocalMirror& local = mirrors_[event.mirror];
  const bool unproven = is_unproven(context, event, local.seen.facts.disk);
  local.seen.facts = event.facts;
  if (unproven) local.seen.facts.disk = MirrorDisk::consistent;
  local.observed = event.serial == local.watch.serial;
  if (!event.action_ended || !local.running) return;
  const MirrorAction action = *std::exchange(local.running, std::nullopt);
  MirrorAttempts& attempts = local.attempts[action];
  if (event.error && event.error != attempts.error) {
    const std::string node = node_name(context.state(), context.self().node);
    context.log(notice::mirror_action_failed(event.mirror, node, yaml_value(action), *event.error));
  }
  // A large volume is extended in several steps.
  if (action == MirrorAction::extend && !event.error) attempts.count = 0;
  attempts.error = event.error;
  attempts.next =
      context.now() + backoff(kFirstActionRetry, longest_pause(action), ++attempts.count);
  if (event.error) return;
  if (action == MirrorAction::verify) local.seen.verification = local.beginning;
  if (action == MirrorAction::stop_verify) local.seen.verification.reset();
  if (action == MirrorAction::remove) mirrors_.erase(event.mirror);
}

void MirrorManager::reconcile(StepContext& context, const std::set<VmId>& exiting) {
  const ClusterState& state = context.state();
  if ((state.mirrors.empty() && mirrors_.empty()) || !context.synced()) return;
  const NodeId self = context.self().node;
  for (const auto& [name, mirror] : state.mirrors) {
    if (mirror.copies.contains(self)) mirrors_.try_emplace(name);
  }
  for (auto& [name, local] : mirrors_) {
    if (local.running == MirrorAction::remove) continue;
    const Mirror* mirror = find_mirror(state, name);
    if (mirror != nullptr && mirror->copies.contains(self)) {
      watch(context, name, *mirror, local);
      const bool is_open = mirror->vm && exiting.contains(*mirror->vm);
      if (local.observed) operate_copy(context, name, *mirror, local, is_open);
    } else if (!local.running && is_committed(context, OpId{})) {
      // A program may still use an undeclared mirror, and its I/O would be held without this node.
      const MirrorFacts& facts = local.seen.facts;
      const bool serves_peer = local.watch.serial != 0 && facts.peer_primary && !facts.primary;
      if (mirror == nullptr && serves_peer) continue;
      local.watch = {};
      run_first_due(context, name, local, {MirrorAction::remove});
    }
  }
}

// A permit stays valid without quorum, because only this node's report can make its peer current.
void MirrorManager::watch(StepContext& context, const std::string& name, const Mirror& mirror,
                          LocalMirror& local) {
  const NodeId self = context.self().node;
  const bool permit = deserves_permit(mirror, self) && is_safe_with_permit(mirror, local) &&
                      (local.watch.permit || is_committed(context, mirror.revision));
  MirrorSetup setup = mirror_setup(context.state(), name, self);
  const bool unchanged = local.seen.revision == mirror.revision && local.watch.permit == permit &&
                         local.watch.setup == setup;
  if (unchanged) return;
  local.watch = {name, std::move(setup), permit, next_serial_++};
  local.seen.revision = mirror.revision;
  local.observed = false;
  context.emit(WatchMirror(local.watch));
}

bool MirrorManager::holds_io_of(const ClusterState& state, const VmId& vm) const {
  return std::ranges::any_of(mirrors_, [&](const auto& local) {
    const Mirror* mirror =
        local.second.seen.facts.suspended ? find_mirror(state, local.first) : nullptr;
    return mirror != nullptr && mirror->vm == vm;
  });
}

}  // namespace clusterd

#include "clusterd/engine/vm/mirrors/transitions.h"

#include <algorithm>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

// How long a copy may have been current after its last stamp. This includes the fencing of its
// node.
constexpr Duration kStampTolerance = std::chrono::minutes(5);
constexpr Duration kOldestStamp = std::chrono::hours(1000000);  // prevents an overflow

}  // namespace

// After one change, no facts are fresh, so the later steps do nothing.
void MirrorTransitions::follow_reports() {
  switch (mirror_.phase) {
    case MirrorPhase::undecided:
      return decide();
    case MirrorPhase::creating:
    case MirrorPhase::accepting: {
      const MirrorFacts* own = facts(mirror_.primary);
      const bool done = own != nullptr && own->primary && own->disk == MirrorDisk::up_to_date;
      if (done) enter(MirrorPhase::alone);
      return;
    }
    case MirrorPhase::mirrored:
      follow_lost_peer();
      for (const auto& [node, copy] : mirror_.copies) follow_failed_disk(node);
      return;
    case MirrorPhase::alone:
    case MirrorPhase::rejoining:
      follow_lost_peer();
      follow_rejoin();
      for (const auto& [node, copy] : mirror_.copies) {
        follow_divergence(node);
        follow_lost_volume(node);
      }
      return;
  }
}

void MirrorTransitions::follow_attached_volume(NodeId node, const MirrorFacts& seen,
                                               bool was_detached) {
  if (seen.disk <= MirrorDisk::diskless || !seen.volume_id) return;
  MirrorCopy& copy = mirror_.copies.at(node);
  const bool is_other_volume = is_exchanged(mirror_, node, seen);
  if (is_other_volume) {
    copy.stale_since.reset();
    require_comparison();
    // Another program has attached the volume. A primary may already have given it to a guest.
    if (!copy.is_isolated() && !seen.primary) {
      if (copy.state == CopyState::current) distrust();
      isolate(node);
    }
  }
  // An earlier image of this volume has the same device UUID, and often the same generation.
  if (was_detached && copy.volume_id && mirror_.phase != MirrorPhase::creating) {
    follow_stamps(node, is_other_volume ? std::nullopt : seen.stamp_age);
  }
  copy.volume_id = seen.volume_id;
}

// M8. The node's record of its stamps may have been rolled back with them, so their time must also
// fit what the cluster knows.
void MirrorTransitions::follow_stamps(NodeId node, std::optional<Duration> age) {
  MirrorCopy& copy = mirror_.copies.at(node);
  copy.stamped.reset();
  if (!age) return doubt(node);
  copy.stamped = state_.time + -std::clamp(*age, Duration(0), kOldestStamp);
  const auto ends_before = [](const MirrorCopy& one, std::optional<ClusterTime> time) {
    return one.stamped && time && *one.stamped + kStampTolerance < *time;
  };
  const NodeId peer = peer_of(mirror_, node);
  const MirrorCopy& other = mirror_.copies.at(peer);
  if (ends_before(copy, copy.stale_since)) doubt(node);
  // A current copy was still in service when the other one became stale.
  if (copy.state == CopyState::current && ends_before(copy, other.stale_since)) doubt(node);
  // After both nodes were down, two current copies must have been in use for equally long.
  const CopyObservation* waiting = last_observation(state_, mirror_, peer);
  if (mirror_.phase == MirrorPhase::mirrored && waiting != nullptr &&
      waiting->facts.disk == MirrorDisk::consistent) {
    if (ends_before(copy, other.stamped)) doubt(node);
    if (ends_before(other, copy.stamped)) doubt(peer);
  }
  // No stamp covers the last seconds of a node that was in service.
  if (!state_.nodes.at(node).maintenance && !state_.shut_down) mirror_.verify_by = state_.time;
}

void MirrorTransitions::doubt(NodeId node) {
  // A difference that is already known is not evidence against this copy.
  if (mirror_.mismatch == 0) mirror_.copies.at(node).is_unproven = true;
  require_comparison();
}

void MirrorTransitions::follow_marked_blocks(NodeId node, const MirrorFacts& seen,
                                             bool was_verifying) {
  if (mirror_.phase != MirrorPhase::mirrored || seen.out_of_sync <= mirror_.mismatch) return;
  // DRBD also marks the writes that one of the disks has missed.
  const bool misses_writes = seen.is_connected() ? seen.peer_disk != MirrorDisk::up_to_date
                                                 : seen.primary && !seen.suspended;
  if (seen.disk != MirrorDisk::up_to_date || misses_writes) return;
  // A verification by `drbdadm` may have ended unobserved. It leaves its marks on both copies.
  const CopyObservation* other = last_observation(state_, mirror_, peer_of(mirror_, node));
  const bool are_both_marked = is_redundant(state_, mirror_) && other->facts.out_of_sync != 0;
  const bool verifies = mirror_.verification || was_verifying || seen.link == MirrorLink::verifying;
  if (!verifies && !are_both_marked) return;
  mirror_.mismatch = seen.out_of_sync;
  demand_durable(state_);
}

void MirrorTransitions::forget_difference() {
  mirror_.mismatch = 0;
  for (auto& [node, copy] : mirror_.copies) copy.is_unproven = false;
}

void MirrorTransitions::assign_roles(NodeId primary, bool both) {
  if (mirror_.primary != primary) revise();
  mirror_.primary = primary;
  for (auto& [node, copy] : mirror_.copies) {
    const bool assigned = both || node == primary;
    if (assigned == copy.claim.has_value()) continue;
    revise();
    copy.claim = assigned ? std::optional(mirror_.revision) : std::nullopt;
  }
}

void MirrorTransitions::keep_only(NodeId node) {
  MirrorCopy& kept = mirror_.copies.at(node);
  kept.state = CopyState::current;
  kept.stale_since.reset();
  kept.expendable = kept.needs_rebuild = false;
  const NodeId peer = peer_of(mirror_, node);
  MirrorCopy& other = mirror_.copies.at(peer);
  if (other.state == CopyState::current) {
    other.stale_since = state_.time;
    record(state_, EventKind::storage, peer, mirror_.vm,
           notice::mirror_became_stale(name_, node_name(state_, peer)));
    // M6: the idle side of a migration was primary, but has had no permit.
    const bool idle = other.observed && other.observed->facts.two_primaries;
    mark(peer, CopyState::stale, idle && peer != mirror_.primary);
  } else if (other.state == CopyState::undecided) {
    mark(peer, CopyState::stale);
  }
  enter(mirror_.awaits_forced_promotion() ? mirror_.phase : MirrorPhase::alone);
}

void MirrorTransitions::distrust() {
  if (mirror_.phase == MirrorPhase::undecided) return;
  for (auto& [node, copy] : mirror_.copies) {
    copy.claim.reset();
    mark(node, copy.is_isolated() ? CopyState::diverged : CopyState::undecided);
  }
  enter(MirrorPhase::undecided);
}

void MirrorTransitions::require_comparison() {
  mirror_.needs_comparison = true;
  mirror_.verify_by = state_.time;
}

void MirrorTransitions::mark(NodeId node, CopyState next, bool expendable) {
  mirror_.copies.at(node).state = next;
  mirror_.copies.at(node).expendable = expendable;
  // M3: the primary may not yet have noticed what has happened to the copy.
  enter(mirror_.phase == MirrorPhase::rejoining ? MirrorPhase::alone : mirror_.phase);
}

void MirrorTransitions::begin_rebuild(NodeId node, bool expendable) {
  mirror_.copies.at(node).needs_rebuild = true;
  mirror_.copies.at(node).volume_id.reset();
  mirror_.copies.at(node).is_unproven = false;
  mark(node, CopyState::stale, expendable);
}

void MirrorTransitions::enter(MirrorPhase phase) {
  mirror_.phase = phase;
  revise();
}

const MirrorFacts* MirrorTransitions::facts(NodeId node) const {
  return fresh_facts(state_, mirror_, node);
}

void MirrorTransitions::revise() {
  mirror_.revision = {state_.position.epoch, state_.position.index};
  mirror_.advanced_at = state_.time;
  demand_durable(state_);
}

void MirrorTransitions::keep_both() {
  for (auto& [node, copy] : mirror_.copies) {
    copy.state = CopyState::current;
    copy.stale_since.reset();
    copy.expendable = copy.needs_rebuild = false;
  }
  mirror_.is_new = false;
  record(state_, EventKind::storage, std::nullopt, mirror_.vm,
         notice::mirror_became_redundant(name_));
  enter(MirrorPhase::mirrored);
}

void MirrorTransitions::isolate(NodeId node) {
  record(state_, EventKind::alarm, node, mirror_.vm,
         notice::mirror_became_diverged(name_, node_name(state_, node)));
  mark(node, CopyState::diverged);
}

// Returns whether an undecided, unconnected primary with fresh facts has every write (M7).
bool MirrorTransitions::is_newest(NodeId node) const {
  const NodeId peer = peer_of(mirror_, node);
  const MirrorFacts& own = *facts(node);
  const MirrorFacts* other = facts(peer);
  const VmState* vm = vm_of(state_, mirror_);
  if (vm != nullptr && active_on(*vm).value_or(NodeBoot{}).node == node) {
    if (own.writes_alone()) return true;
    // The guest may be the idle side of a migration.
    return other != nullptr ? other->peer_disk != MirrorDisk::outdated
                            : !is_in_use_on(state_, mirror_, peer);
  }
  if (other == nullptr || other->primary || mirror_.copies.at(peer).is_isolated()) return false;
  // DRBD shows that a copy has run alone only while its metadata is attached.
  return other->peer_disk == MirrorDisk::unknown &&
         (other->volume == MirrorVolume::absent ||
          (own.suspended && other->disk > MirrorDisk::diskless));
}

// M7: a mirror is new only if neither node has a volume. Otherwise DRBD compares the copies.
void MirrorTransitions::decide() {
  NodeId first = mirror_.primary;
  if (is_in_use_on(state_, mirror_, peer_of(mirror_, first))) first = peer_of(mirror_, first);
  for (const NodeId node : {first, peer_of(mirror_, first)}) {
    const NodeId peer = peer_of(mirror_, node);
    const MirrorFacts* own = facts(node);
    const MirrorFacts* other = facts(peer);
    if (own == nullptr || mirror_.copies.at(node).is_isolated()) continue;
    if (is_exchanged(mirror_, node, *own) && !own->primary) return isolate(node);
    const bool is_new = own->volume == MirrorVolume::absent && other != nullptr &&
                        other->volume == MirrorVolume::absent;
    if (is_new && state_.config.mirrors.at(name_).existing.empty()) {
      if (has_other_sectors(mirror_, node, *own)) return;  // M10
      assign_roles(node);
      begin_rebuild(peer, false);
      keep_only(node);
      return enter(MirrorPhase::creating);
    }
    if (!own->configured || own->permit || own->disk != MirrorDisk::up_to_date) continue;
    if (!own->is_connected()) {
      if (!own->primary || !is_newest(node)) continue;
      require_comparison();
      assign_roles(node);
      return keep_only(node);
    }
    if (other == nullptr || !other->configured || other->permit || !other->is_connected()) continue;
    if (mirror_.copies.at(peer).is_isolated()) continue;
    record(state_, EventKind::storage, std::nullopt, mirror_.vm,
           notice::mirror_volumes_reused(name_));
    require_comparison();
    assign_roles(own->peer_primary && !own->primary ? peer : node);
    return own->peer_disk == MirrorDisk::up_to_date ? keep_both() : keep_only(node);
  }
}

// M2. A primary whose failed disk has been resynchronized may still be recorded as stale. All
// writes have passed through it, so its copy is complete too.
void MirrorTransitions::follow_lost_peer() {
  const NodeId node = mirror_.primary;
  const MirrorFacts* own = facts(node);
  if (own == nullptr || own->is_connected() || own->disk != MirrorDisk::up_to_date) return;
  if (own->hung) return;  // the other copy may be the only one that works
  const bool changes = is_current(mirror_, node) ? mirror_.phase != MirrorPhase::alone
                                                 : own->primary && own->suspended;
  if (changes) keep_only(node);
}

// M4. One observation must show both the failed disk and the good one.
void MirrorTransitions::follow_failed_disk(NodeId reporter) {
  const MirrorFacts* seen = facts(reporter);
  if (seen == nullptr || !seen->is_connected()) return;
  if (seen->disk == MirrorDisk::up_to_date && lacks_data(seen->peer_disk)) {
    keep_only(reporter);
  } else if (seen->peer_disk == MirrorDisk::up_to_date && lacks_data(seen->disk)) {
    // The peer may be up to date only because this secondary had no disk when they connected.
    const NodeId peer = peer_of(mirror_, reporter);
    if (seen->primary || is_usable(state_, mirror_, peer)) keep_only(peer);
  }
}

// Returns whether the primary finds that the stale copy has every write. That includes a guest
// which runs on that copy, because the current one has failed just after the resynchronization.
bool MirrorTransitions::are_equal() const {
  const MirrorFacts& own = *facts(mirror_.primary);
  if (!own.is_connected() || own.peer_disk != MirrorDisk::up_to_date) return false;
  if (lacks_data(own.disk)) return own.primary && is_current(mirror_, mirror_.primary);
  if (own.out_of_sync != 0 && is_current(mirror_, mirror_.primary)) return false;
  return own.disk == MirrorDisk::up_to_date && !own.is_syncing();
}

// M3: the copies must be equal both before and after the withdrawal of the permit.
void MirrorTransitions::follow_rejoin() {
  const MirrorFacts* own = facts(mirror_.primary);
  if (own == nullptr) return;
  if (mirror_.phase == MirrorPhase::rejoining) {
    if (!are_equal()) return enter(MirrorPhase::alone);
    if (own->permit) return;
    return keep_both();
  }
  // After a move, the primary may still be connected to the former node.
  const NodeId peer = peer_of(mirror_, mirror_.primary);
  const MirrorFacts* other = facts(peer);
  const bool confirmed = other != nullptr && other->is_connected() && other->configured &&
                         own->configured && !other->permit &&
                         other->disk == MirrorDisk::up_to_date && !other->is_syncing();
  if (!confirmed || mirror_.copies.at(peer).is_isolated()) return;
  if (are_equal() && !has_skipped_rebuild(mirror_, peer, *other)) enter(MirrorPhase::rejoining);
}

// M6: a stale copy with writes of its own is isolated until its data is gone.
void MirrorTransitions::follow_divergence(NodeId node) {
  const MirrorFacts* own = facts(node);
  const MirrorCopy& copy = mirror_.copies.at(node);
  if (own == nullptr || copy.state == CopyState::current) return;
  if (copy.state == CopyState::stale) {
    // M8: a primary first keeps its guest running on the other copy, and is then demoted.
    if (is_exchanged(mirror_, node, *own)) {
      if (!own->primary) isolate(node);
      return;
    }
    const bool diverged = own->writes_alone() || (own->split_brain && !copy.expendable);
    // A node reports the split brain of a former volume until it creates a new one.
    if (!diverged || copy.claim || own->volume == MirrorVolume::absent) return;
    // DRBD may begin a generation on a former primary whose writes it has never released.
    if (own->suspended && !own->primary && own->disk >= MirrorDisk::consistent) {
      return mark(node, CopyState::stale, true);
    }
    isolate(node);
  } else if (own->volume == MirrorVolume::absent) {
    begin_rebuild(node, false);
  } else if (copy.state == CopyState::discarded && own->volume == MirrorVolume::no_metadata) {
    begin_rebuild(node, true);
  }
}

// M7: the log records a rebuild before the node creates a volume for it.
void MirrorTransitions::follow_lost_volume(NodeId node) {
  const MirrorFacts* own = facts(node);
  const MirrorCopy& copy = mirror_.copies.at(node);
  if (own == nullptr || copy.state != CopyState::stale || copy.awaits_volume()) return;
  if (own->volume != MirrorVolume::absent && own->volume != MirrorVolume::no_metadata) return;
  begin_rebuild(node, copy.expendable);
}

}  // namespace clusterd

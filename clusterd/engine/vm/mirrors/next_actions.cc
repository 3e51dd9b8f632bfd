#include "clusterd/engine/vm/mirrors/next_actions.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"

namespace clusterd {
namespace {

// One copy as its own node finds it. Each public function returns the next step for one aspect.
class CopyPlanner {
 public:
  using Step = std::optional<MirrorAction>;

  CopyPlanner(const ClusterState& state, const Mirror& mirror, const MirrorSetup& setup,
              const MirrorFacts& own)
      : state_(state),
        mirror_(mirror),
        setup_(setup),
        self_(setup.local.id),
        peer_(setup.peer.id),
        copy_(mirror.copies.at(self_)),
        own_(own),
        other_(fresh_facts(state, mirror, peer_)) {}

  [[nodiscard]] Step disconnection() const {
    if (own_.link == MirrorLink::standalone) return {};
    if (copy_.state == CopyState::diverged) return MirrorAction::disconnect;
    // M4: a connection to a node without a disk would make any copy up to date.
    if (is_diskless() && !own_.primary && !awaits_stale_record()) return MirrorAction::disconnect;
    if (may_have_lost_last_copy() && !own_.is_connected()) return MirrorAction::disconnect;
    if (both_are_targets()) return MirrorAction::disconnect;
    // M6: DRBD would reconnect by itself, and overwrite the blocks that differ.
    const bool serves_guest = own_.peer_primary && own_.peer_disk == MirrorDisk::diskless;
    if (mirror_.mismatch != 0 && deserves_permit(mirror_, self_) && !is_diskless() &&
        !serves_guest) {
      return MirrorAction::disconnect;
    }
    if (drops_peer() && !own_.peer_primary) return MirrorAction::disconnect;
    if (!own_.is_connected() || mirror_.primary != self_ || !copy_.claim) return {};
    // M3: DRBD copies the marked blocks only in a new generation, which a disconnection begins.
    const bool has_marks = own_.out_of_sync != 0 ||
                           (other_ != nullptr && has_skipped_rebuild(mirror_, peer_, *other_));
    const bool skipped_resync = own_.primary && own_.permit && own_.link == MirrorLink::connected &&
                                own_.peer_disk == MirrorDisk::up_to_date && has_marks;
    // DRBD would notice a dead peer only after its timeout. A peer without a daemon is not demoted,
    // but its writes are held without the connection.
    const auto peer = state_.nodes.find(peer_);
    const bool dead = peer != state_.nodes.end() && counts_as_dead(state_, peer->second);
    const bool keeps_role =
        own_.peer_primary && !own_.primary && synced_member(state_, peer_) == nullptr;
    return step_if(is_up_to_date() && (dead || keeps_role || skipped_resync),
                   MirrorAction::disconnect);
  }

  [[nodiscard]] Step role() const {
    if (copy_.claim) return own_.primary ? Step() : promotion();
    // An operator can read a diverged copy only while it is primary. A copy that writes alone must
    // first be recorded as diverged (M6).
    const bool managed = copy_.state == CopyState::current || copy_.state == CopyState::stale;
    const bool diverges = own_.writes_alone() && is_usable(state_, mirror_, peer_);
    return step_if(own_.primary && managed && !diverges, MirrorAction::demote);
  }

  // A process cannot exit while DRBD holds one of its requests, and so prevents the demotion.
  [[nodiscard]] Step release() const {
    const bool is_obsolete = copy_.state == CopyState::stale ||
                             copy_.state == CopyState::discarded ||
                             (copy_.state == CopyState::current && is_diskless());
    return step_if(own_.primary && own_.suspended && is_obsolete && !copy_.claim &&
                       !is_in_use_on(state_, mirror_, self_),
                   MirrorAction::fail_io);
  }

  [[nodiscard]] Step settings() const {
    const bool exists = own_.volume == MirrorVolume::present || own_.primary;
    if (!own_.configured) return step_if(exists, MirrorAction::configure);
    const bool migrates = mirror_.copies.at(peer_).claim || own_.peer_primary;
    return step_if(own_.two_primaries && own_.is_connected() && copy_.claim && !migrates,
                   MirrorAction::forbid_two_primaries);
  }

  [[nodiscard]] Step disk() const {
    if (!is_diskless()) return {};
    // M10: the copy could not store every write of its peer, or the peer those of this node.
    if (copy_.awaits_volume() && has_other_sectors(mirror_, self_, own_)) return {};
    if (own_.volume != MirrorVolume::present) return creation();
    if (!own_.configured || awaits_stale_record()) return {};
    // M8: another volume is attached only in isolation, so that an operator can accept it.
    if (is_exchanged(mirror_, self_, own_) && (!copy_.is_isolated() || own_.primary)) return {};
    // Only the peer has a record of the writes that the disk of a primary has missed.
    const bool has_source = own_.peer_disk == MirrorDisk::up_to_date && mirror_.mismatch == 0;
    const bool ready =
        own_.primary ? has_source || has_lost_last_copy() : own_.link == MirrorLink::standalone;
    return step_if(ready,
                   copy_.awaits_volume() ? MirrorAction::attach_for_rebuild : MirrorAction::attach);
  }

  [[nodiscard]] Step connection() const {
    if (own_.link != MirrorLink::standalone || !own_.configured || !may_connect()) return {};
    // M4: the peer may not know that this disk had failed, and DRBD would then copy nothing to it.
    const bool has_returned = own_.primary && own_.disk == MirrorDisk::consistent;
    if (has_returned && copy_.state == CopyState::stale) return MirrorAction::connect_discarding;
    const bool wins = copy_.state == CopyState::current && !is_current(mirror_, peer_);
    if (!own_.split_brain || wins || (copy_.claim && own_.primary)) return MirrorAction::connect;
    if (copy_.expendable) return MirrorAction::connect_discarding;
    return {};
  }

  [[nodiscard]] Step growth() const {
    if (own_.volume != MirrorVolume::present || copy_.state == CopyState::undecided) return {};
    if (own_.capacity < setup_.size) return step_if(!is_adopted(), MirrorAction::extend);
    const bool extended = other_ != nullptr && other_->capacity >= setup_.size;
    const bool at_rest = mirror_.phase == MirrorPhase::mirrored && own_.primary &&
                         own_.link == MirrorLink::connected && !mirror_.copies.at(peer_).claim;
    // M6: the new space of an adopted device is resynchronized, with all other marked blocks.
    const bool overwrites = mirror_.mismatch != 0 && (is_adopted() || !setup_.peer.device.empty());
    return step_if(own_.size < setup_.size && extended && at_rest && !overwrites,
                   MirrorAction::resize);
  }

  // `begun` is the last verification that this daemon has begun.
  [[nodiscard]] Step verification(const std::optional<TaskId>& begun) const {
    const auto& open = mirror_.verification;
    const bool has_begun = open && begun == open->task;
    if (own_.link == MirrorLink::verifying)
      return step_if(begun && !has_begun, MirrorAction::stop_verify);
    return step_if(open && open->node == self_ && !has_begun, MirrorAction::verify);
  }

 private:
  static Step step_if(bool needed, MirrorAction action) { return needed ? Step(action) : Step(); }

  [[nodiscard]] bool is_diskless() const { return own_.disk == MirrorDisk::diskless; }
  [[nodiscard]] bool is_up_to_date() const { return own_.disk == MirrorDisk::up_to_date; }
  [[nodiscard]] bool is_adopted() const { return !setup_.local.device.empty(); }

  [[nodiscard]] bool has_lost_last_copy() const {
    return is_diskless() && is_current(mirror_, self_) && !is_current(mirror_, peer_);
  }

  // M4: such a node must not connect. If it has missed the end of a resynchronization, the stale
  // copy has its generation UUID, and DRBD would serve the guest from that copy. DRBD's
  // handler has already disconnected it, unless that has failed.
  [[nodiscard]] bool may_have_lost_last_copy() const {
    return has_lost_last_copy() || (is_diskless() && copy_.state == CopyState::undecided);
  }

  // If a primary attaches its disk just as it connects, the two nodes can compare different
  // generations. Each then waits for the other's data, and the guest hangs until they reconnect.
  [[nodiscard]] bool both_are_targets() const {
    return copy_.state == CopyState::current && own_.link == MirrorLink::sync_target &&
           other_ != nullptr && other_->link == MirrorLink::sync_target;
  }

  // M7: a move continues when this copy has been observed as up to date and unconnected.
  [[nodiscard]] bool drops_peer() const {
    return mirror_.is_leaving(peer_) && mirror_.primary == self_ && is_current(mirror_, self_) &&
           is_up_to_date() && !own_.hung;
  }

  // Returns whether a connection would serve a primary without a disk, and so copy nothing.
  [[nodiscard]] bool has_diskless_primary() const {
    if (own_.primary) return is_diskless();
    return other_ != nullptr && other_->primary && other_->disk == MirrorDisk::diskless;
  }

  // Returns whether the report of the failed disk is about to make this copy stale (M4). That
  // never happens between two secondaries if the peer reports that its own copy is not confirmed.
  [[nodiscard]] bool awaits_stale_record() const {
    const bool is_unconfirmed = !own_.primary && !own_.peer_primary && other_ != nullptr &&
                                other_->disk == MirrorDisk::consistent &&
                                other_->peer_disk == MirrorDisk::diskless;
    return mirror_.phase == MirrorPhase::mirrored && own_.peer_disk == MirrorDisk::up_to_date &&
           !is_unconfirmed;
  }

  [[nodiscard]] Step creation() const {
    if (own_.volume == MirrorVolume::unknown) return {};
    const bool is_new = mirror_.phase == MirrorPhase::creating;
    if (is_new && copy_.state == CopyState::current) return MirrorAction::create_zeroed;
    if (!copy_.awaits_volume()) return {};
    if (is_adopted() && (!copy_.expendable || own_.volume == MirrorVolume::absent)) return {};
    return step_if(is_usable(state_, mirror_, peer_), MirrorAction::create);
  }

  [[nodiscard]] Step promotion() const {
    if (!own_.configured || is_diskless() || copy_.state != CopyState::current) return {};
    if (mirror_.awaits_forced_promotion()) {
      return step_if(own_.permit && !own_.is_syncing(), MirrorAction::force_promote);
    }
    // M1: with the permit, DRBD would also promote a copy that is only consistent.
    if (!is_up_to_date()) return {};
    if (!own_.is_connected()) return step_if(own_.permit, MirrorAction::promote);
    // M2: DRBD holds no writes if it loses a peer that it has found not to be up to date.
    if (is_current(mirror_, peer_) && own_.peer_disk != MirrorDisk::up_to_date) return {};
    if (mirror_.primary == self_) return step_if(!own_.peer_primary, MirrorAction::promote);
    return own_.two_primaries ? MirrorAction::promote : MirrorAction::allow_two_primaries;
  }

  // M8: DRBD could copy from a volume whose stamps are too old to one that is known to be intact.
  // Missing stamps are no evidence, and must not keep an adopted mirror from starting.
  [[nodiscard]] bool may_spread_rollback() const {
    const auto endangers = [&](NodeId source, NodeId target) {
      const MirrorCopy& intact = mirror_.copies.at(target);
      return is_doubted(mirror_, source) && mirror_.copies.at(source).stamped &&
             !intact.is_unproven && !intact.needs_rebuild;
    };
    return (endangers(self_, peer_) || endangers(peer_, self_)) &&
           !is_in_use_on(state_, mirror_, self_) && !is_in_use_on(state_, mirror_, peer_);
  }

  [[nodiscard]] bool may_connect() const {
    if (copy_.is_isolated() || mirror_.copies.at(peer_).is_isolated()) return false;
    if (may_spread_rollback()) return false;
    if (drops_peer() || (mirror_.mismatch != 0 && !has_diskless_primary())) return false;
    // M4: a guest that runs on the peer's copy does not depend on the peer's daemon.
    if (own_.primary && copy_.claim && copy_.state == CopyState::stale) return true;
    if (other_ == nullptr || may_have_lost_last_copy()) return false;
    if (own_.primary) return copy_.claim || mirror_.phase == MirrorPhase::undecided;
    if (is_diskless() || (other_->disk == MirrorDisk::diskless && !other_->primary)) return false;
    switch (mirror_.phase) {
      case MirrorPhase::undecided:
        return !other_->suspended;
      case MirrorPhase::creating:
      case MirrorPhase::accepting:
        return false;
      case MirrorPhase::mirrored:
        // M2: DRBD releases the held writes of a primary when a rebooted peer connects.
        return is_up_to_date() || (!other_->primary && other_->disk != MirrorDisk::up_to_date);
      case MirrorPhase::alone:
      case MirrorPhase::rejoining:
        break;
    }
    // M6: a primary is never overwritten, so the current copy is promoted first if it can be.
    if (copy_.state == CopyState::current) return !copy_.claim || !is_up_to_date();
    return other_->disk != MirrorDisk::diskless &&
           (other_->primary || other_->disk != MirrorDisk::up_to_date);
  }

  const ClusterState& state_;
  const Mirror& mirror_;
  const MirrorSetup& setup_;
  const NodeId self_;
  const NodeId peer_;
  const MirrorCopy& copy_;
  const MirrorFacts& own_;
  const MirrorFacts* const other_;  // null until the peer has reported under this revision
};

}  // namespace

bool deserves_permit(const Mirror& mirror, NodeId node) {
  return mirror.primary == node && is_current(mirror, node) &&
         (mirror.phase == MirrorPhase::alone || mirror.awaits_forced_promotion());
}

std::vector<MirrorAction> next_actions(const ClusterState& state, const Mirror& mirror,
                                       const MirrorSetup& setup, const CopyObservation& local) {
  const MirrorFacts& facts = local.facts;
  if (facts.disk == MirrorDisk::unknown) return {};
  // M8: the log must first learn that another volume is attached.
  if (facts.disk != MirrorDisk::diskless && is_exchanged(mirror, setup.local.id, facts)) return {};
  const CopyPlanner copy(state, mirror, setup, facts);
  if (mirror.copies.at(setup.local.id).state == CopyState::discarded) {
    if (const auto release = copy.release()) return {*release};
    const bool replaceable = is_usable(state, mirror, setup.peer.id) &&
                             fresh_facts(state, mirror, setup.peer.id) != nullptr;
    if (facts.volume != MirrorVolume::present || !replaceable) return {};
    return {MirrorAction::wipe};
  }

  std::vector<MirrorAction> actions;
  for (const CopyPlanner::Step& step :
       {copy.disconnection(), copy.role(), copy.release(), copy.settings(), copy.disk(),
        copy.connection(), copy.growth(), copy.verification(local.verification)}) {
    if (step) actions.push_back(*step);
  }
  return actions;
}

}  // namespace clusterd

// The changes of one mirror's replicated state: which copies are current, and which node is
// primary. Each change begins a new revision, which must be durable before a node acts on it.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the disk is known to hold no readable image.
[[nodiscard]] inline bool lacks_data(MirrorDisk disk) {
  return disk == MirrorDisk::diskless || disk == MirrorDisk::inconsistent;
}

class MirrorTransitions {
 public:
  // The mirror must exist, and both arguments must outlive this object. No function can fail.
  MirrorTransitions(ClusterState& state, const std::string& name)
      : state_(state), name_(name), mirror_(state.mirrors.at(name)) {}

  // Makes the change that the fresh reports of the two nodes justify, if there is one.
  void follow_reports();
  // Records the volume that the facts show as attached, if any. They need not be fresh. With
  // `was_detached`, the volume may have been changed since the node's previous report (M8).
  void follow_attached_volume(NodeId node, const MirrorFacts& seen, bool was_detached);
  // Records the differences that the facts show, also of a verification that never completes (M6).
  // `was_verifying` refers to the node's previous report.
  void follow_marked_blocks(NodeId node, const MirrorFacts& seen, bool was_verifying);
  // Records that the copies are equal, or that an operator has given one of them up.
  void forget_difference();
  // Assigns the primary role to `primary`, and with `both` also to its peer.
  void assign_roles(NodeId primary, bool both = false);
  // Makes the node's copy the only current one, and lets the primary run alone.
  void keep_only(NodeId node);
  // Makes the copies undecided, because the log may lack entries about them (R10).
  void distrust();
  // Makes a verification due, and raises an alarm until one completes (M7).
  void require_comparison();
  // Changes the state of a copy that is not current and does not become so.
  void mark(NodeId node, CopyState next, bool expendable = false);
  // Marks a copy as stale whose node has lost the volume or its metadata (M7).
  void begin_rebuild(NodeId node, bool expendable);
  void enter(MirrorPhase phase);

 private:
  [[nodiscard]] const MirrorFacts* facts(NodeId node) const;
  [[nodiscard]] bool are_equal() const;
  [[nodiscard]] bool is_newest(NodeId node) const;
  void follow_stamps(NodeId node, std::optional<Duration> age);
  void doubt(NodeId node);
  void revise();
  void keep_both();
  void isolate(NodeId node);
  void decide();
  void follow_lost_peer();
  void follow_failed_disk(NodeId reporter);
  void follow_rejoin();
  void follow_divergence(NodeId node);
  void follow_lost_volume(NodeId node);

  ClusterState& state_;
  const std::string& name_;
  Mirror& mirror_;
};

}  // namespace clusterd

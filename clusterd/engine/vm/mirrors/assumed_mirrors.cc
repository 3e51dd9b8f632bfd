#include "clusterd/engine/vm/mirrors/assumed_mirrors.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/apply_mirrors.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"

namespace clusterd {

void assume_healthy_mirrors(ClusterState& copy) {
  for (auto& [name, mirror] : copy.mirrors) mirror.leaving.reset();
  follow_mirror_declarations(copy);
  for (auto& [name, mirror] : copy.mirrors) {
    mirror.phase = MirrorPhase::mirrored;
    mirror.mismatch = 0;
    mirror.is_new = false;
    const std::uint64_t size = copy.config.mirrors.at(name).size.value_or(0);
    for (auto& [node, one] : mirror.copies) {
      if (!copy.nodes.contains(node)) continue;
      const Member* member = member_of(copy, node);
      const bool primary = node == mirror.primary;
      one = {.state = CopyState::current, .needs_rebuild = false, .boot = copy.nodes.at(node).boot};
      if (primary) one.claim = mirror.revision;
      if (member != nullptr) one.reporter = member->incarnation;
      one.observed = CopyObservation{mirror.revision,
                                     {.volume = MirrorVolume::present,
                                      .disk = MirrorDisk::up_to_date,
                                      .peer_disk = MirrorDisk::up_to_date,
                                      .link = MirrorLink::connected,
                                      .primary = primary,
                                      .peer_primary = !primary,
                                      .configured = true,
                                      .capacity = size,
                                      .size = size}};
    }
  }
}

void assume_stale_copy(Mirror& mirror, NodeId node) {
  mirror.copies.at(node) = {.state = CopyState::stale};
  const NodeId peer = peer_of(mirror, node);
  // The last current copy never becomes stale. Without a report, it is not usable either.
  if (!is_current(mirror, peer)) {
    mirror.copies.at(node).state = CopyState::current;
    return;
  }
  mirror.phase = MirrorPhase::alone;
  mirror.primary = peer;
}

}  // namespace clusterd

#include "tests/sim/mirror_checker.h"

#include <algorithm>

namespace clusterd::sim {

void MirrorChecker::on_command(MirrorCommandKind kind, NodeId node) {
  if (kind == MirrorCommandKind::accept) accepted_.insert(node);
  if (kind == MirrorCommandKind::resync) allow_discard(node);
}

void MirrorChecker::follow(const Mirror& record) {
  const bool are_complete = std::ranges::all_of(record.copies, [&](const auto& copy) {
    return drbd_.ends.at(copy.first).disk == MirrorDisk::up_to_date;
  });
  keeps_both_ = record.mismatch != 0 && (keeps_both_ || are_complete);
  record_ = record;
  if (record.phase != MirrorPhase::accepting || accepted_.erase(record.primary) == 0) return;
  allow_discard(record.primary);
  const auto& chosen = drbd_.ends.at(record.primary).volume;
  if (!chosen || drbd_.is_complete(*chosen)) return;
  for (const auto& [id, copy] : record.copies) {
    const auto& volume = drbd_.ends.at(id).volume;
    if (volume && volume->metadata && drbd_.is_complete(*volume)) protect(id);
  }
  for (std::size_t block = 0; block < kDrbdBlocks; ++block) {
    drbd_.acknowledged.at(block) =
        std::min(drbd_.acknowledged.at(block), chosen->content.at(block));
  }
}

std::optional<Violation> MirrorChecker::check_read(NodeId node, const std::string& reader) const {
  const DrbdVolume* volume = drbd_.readable(drbd_.ends.at(node));
  if (volume == nullptr || drbd_.is_complete(*volume)) return std::nullopt;
  return Violation{"M1", reader + " on " + name_of(node) + " lacks an acknowledged write"};
}

std::optional<Violation> MirrorChecker::check_copies() const {
  for (const auto& [id, copy] : record_.copies) {
    const DrbdEnd& end = drbd_.ends.at(id);
    if (keeps_both_ && end.link == MirrorLink::sync_target) {
      return Violation{"M6", "the differing copy of " + name_of(id) + " is overwritten"};
    }
    if (copy.state != CopyState::current || end.disk != MirrorDisk::up_to_date) continue;
    // M4: no VM starts on a copy that its node reports as only consistent. A primary would
    // use it nevertheless.
    const bool is_unproven = copy.observed && copy.observed->facts.disk == MirrorDisk::consistent;
    if (is_unproven && !end.primary && !end.peer_primary) continue;
    if (drbd_.is_complete(*end.volume)) continue;
    return Violation{"M2", name_of(id) + " is current and up to date, but lacks a write"};
  }
  for (const NodeId id : protected_) {
    const DrbdEnd& end = drbd_.ends.at(id);
    if (end.volume && end.volume->metadata && end.link != MirrorLink::sync_target) continue;
    return Violation{"M6", "the data of " + name_of(id) + " is discarded without a request"};
  }
  const bool survives = std::ranges::any_of(drbd_.ends, [this](const auto& end) {
    return end.second.volume && drbd_.is_complete(*end.second.volume);
  });
  if (survives || drbd_.acknowledged == DrbdContent{}) return std::nullopt;
  return Violation{"M6", "no volume has every acknowledged write"};
}

std::string MirrorChecker::unsettled(const MirrorDeclaration& declared) const {
  if (record_.phase != MirrorPhase::mirrored) return "it is not mirrored in the log";
  for (const auto& [id, end] : drbd_.ends) {
    const std::string node = name_of(id);
    if (end.permit) return node + " has the permit";
    if (std::ranges::count(declared.nodes, node) == 0) {
      if (end.up) return node + " has not removed the resource";
      continue;
    }
    if (end.disk != MirrorDisk::up_to_date || end.peer_disk != MirrorDisk::up_to_date ||
        drbd_.blocks(end) || !drbd_.ends.at(end.peer).has_disk()) {
      return node + " is not connected and up to date";
    }
    if (!end.fencing) return node + " would not hold its writes";
    if (end.primary != (id == record_.primary)) return node + " has the wrong role";
    if (end.two_primaries) return node + " allows two primaries";
    if (end.size < declared.size.value_or(0)) return "the device on " + node + " is too small";
    if (end.volume->content != drbd_.ends.at(end.peer).volume->content) return "the copies differ";
  }
  return "";
}

}  // namespace clusterd::sim

#include "clusterd/site/journal/rules/journal_content.h"

namespace clusterd::site {

std::optional<std::uint64_t> JournalContent::select(std::optional<ClusterTime> time) const {
  // After a step of the clock, a later point can have an earlier time.
  for (std::uint64_t number = first(); time && number <= last(); ++number) {
    if (at(number).is_shared && at(number).time == time) return number;
  }
  for (std::uint64_t end = last() + 1; end > first(); --end) {
    const auto& found = at(end - 1).time;
    if (found && (!time || *found <= *time)) return end - 1;
  }
  return std::nullopt;
}

std::optional<ClusterTime> JournalContent::oldest_time() const {
  for (std::uint64_t number = first(); number <= last(); ++number) {
    if (at(number).time) return at(number).time;
  }
  return std::nullopt;
}

std::optional<std::uint64_t> JournalContent::newest_complete() const {
  for (std::uint64_t end = last() + 1; end > first(); --end) {
    const PointRecord& point = at(end - 1);
    const auto missing =
        std::ranges::find(point.layout, PointDiskState::missing, &PointDisk::state);
    if (point.time && missing == point.layout.end()) return end - 1;
  }
  return std::nullopt;
}

std::set<ClusterTime> JournalContent::instants(std::size_t limit) const {
  std::set<ClusterTime> times;
  for (std::uint64_t end = last() + 1; end > first() && times.size() < limit; --end) {
    const PointRecord& point = at(end - 1);
    if (point.is_shared && point.time) times.insert(*point.time);
  }
  return times;
}

bool has_content(const JournalContent& content, const std::string& id) {
  const auto has_disk = [&](const PointRecord& point) { return point.disks.contains(id); };
  return has_disk(content.record.base) || std::ranges::any_of(content.deltas, has_disk) ||
         std::ranges::any_of(content.history, has_disk);
}

bool needs_replica(const JournalContent& content, const std::string& id) {
  const auto is_missed = [&](const PointDisk& disk) {
    return disk.state == PointDiskState::missing && to_string(disk.id) == id;
  };
  return has_content(content, id) || std::ranges::any_of(content.newest().layout, is_missed);
}

const DiskClaim* find_claim(const ReplicaRecord& record, const DiskClaim& disk) {
  for (const auto& claim : record.claims) {
    if (claim.second.location == disk.location) return &claim.second;
  }
  for (const DiskClaim& claim : record.spare) {
    if (claim.location == disk.location) return &claim;
  }
  return nullptr;
}

bool is_claimed_as(const ReplicaRecord& record, const std::string& id, const DiskClaim& disk) {
  return record.claims.contains(id) && record.claims.at(id) == disk;
}

}  // namespace clusterd::site

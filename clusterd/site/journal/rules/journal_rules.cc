#include "clusterd/site/journal/rules/journal_rules.h"

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/model/config/disk_identity.h"

namespace clusterd::site {
namespace {

constexpr Duration kShortestExpiry{10'000};  // of the points that are removed together

// Returns the oldest point that must stay for the disks that the newest point misses. For each,
// that is the newest complete point if it has the disk, and otherwise the last one that has it. A
// disk that no point has, as after a change of site, does not make the journal grow.
std::uint64_t oldest_for_missing_disks(const JournalContent& content) {
  const std::uint64_t newest = content.select(std::nullopt).value_or(content.last());
  const auto complete = content.newest_complete();
  std::uint64_t oldest = newest;
  for (const PointDisk& disk : content.at(newest).layout) {
    if (disk.state != PointDiskState::missing) continue;
    const auto is_stored = [&](const PointDisk& one) {
      return one.id == disk.id && one.state == PointDiskState::stored;
    };
    std::uint64_t needed = newest;
    for (std::uint64_t number = content.first(); number < newest; ++number) {
      if (std::ranges::none_of(content.at(number).layout, is_stored)) continue;
      needed = number;
      if (number == complete) break;
    }
    oldest = std::min(oldest, needed);
  }
  return oldest;
}

// Like oldest_to_keep(), but only `spares_missing` keeps the point for a missing disk.
std::uint64_t oldest_point(const JournalContent& content, const KeptPlan& plan, ClusterTime now,
                           bool shrinks, bool spares_missing) {
  const std::uint64_t first = content.first();
  const std::uint64_t last = content.last();
  if (first >= last) return first;
  std::uint64_t wanted = first + (shrinks ? (last - first + 1) / 2 : 0);
  // Nothing precedes the first point, so applying it costs no history.
  while (wanted < last && !content.at(wanted).time) ++wanted;
  const Duration history = plan.declaration.history;
  // The history ends at the newest point, so it does not run out after the other site is lost.
  const ClusterTime horizon = std::min(now, content.newest().time.value_or(now)) + -history;
  if (content.at(first + 1).time < horizon + -std::max(history / 4, kShortestExpiry)) {
    while (wanted < last && content.at(wanted + 1).time <= horizon) ++wanted;
  }
  const Duration min_age = plan.site.min_point_age;
  // Without pressure, the points that have reached the minimum age are also removed together.
  if (!shrinks && is_too_young(content, first, min_age, now + -kShortestExpiry)) return first;
  if (spares_missing && wanted > first)
    wanted = std::min(wanted, oldest_for_missing_disks(content));
  std::uint64_t oldest = first;
  while (oldest < wanted && !is_too_young(content, oldest, min_age, now)) ++oldest;
  return oldest;
}

}  // namespace

bool is_journal_of(const ReplicaRecord& record, const KeptVm& vm) {
  return record.term == vm.term.value && record.since == vm.since;
}

bool is_later_journal(const ReplicaRecord& record, const KeptVm& vm) {
  return record.term >= vm.term.value && record.since >= vm.since && !is_journal_of(record, vm);
}

bool has_journal_point(const KeptVm& vm) {
  return vm.has_point && vm.origin != ReplicaOrigin::handed_over;
}

bool is_foreign_disk(const KeptPlan& plan, const DiskClaim& disk) {
  return plan.foreign_disks.contains(std::string(without_servers(disk.source)));
}

bool must_begin_again(const JournalContent& content, const PlacedDisks& placed) {
  const ReplicaRecord& record = content.record;
  const auto has_moved = [&](const auto& disk) {
    return !is_claimed_as(record, disk.first, disk.second);
  };
  return !record.activated && (record.base.name.empty() || std::ranges::any_of(placed, has_moved));
}

std::uint64_t first_point_without(const JournalContent& content,
                                  const std::set<std::string>& lost) {
  const auto is_lost = [&](const auto& disk) { return lost.contains(disk.first); };
  std::uint64_t number = content.last();
  while (number > content.first() && std::ranges::none_of(content.at(number - 1).disks, is_lost)) {
    --number;
  }
  return number;
}

bool is_too_young(const JournalContent& content, std::uint64_t number, Duration min_age,
                  ClusterTime now) {
  if (min_age == Duration(0) || !content.at(number).time) return false;
  return number == content.last() || content.at(number + 1).received + min_age > now;
}

std::uint64_t oldest_to_keep(const JournalContent& content, const KeptPlan& plan, ClusterTime now,
                             bool shrinks) {
  return oldest_point(content, plan, now, shrinks, true);
}

std::uint64_t oldest_without_room(const JournalContent& content, const KeptPlan& plan,
                                  ClusterTime now) {
  const std::uint64_t oldest = oldest_to_keep(content, plan, now, true);
  return oldest > content.first() ? oldest : oldest_point(content, plan, now, true, false);
}

Result<std::uint64_t> select_point(const JournalContent& content, const RunReplicationTask& task) {
  const ReplicaRecord& record = content.record;
  if (record.activated) {
    if (!task.point || record.base.time <= task.point) return record.applied;
    return Error{"the disks already have a later recovery point than " + format_time(*task.point)};
  }
  const auto number = content.select(task.point);
  if (!number) {
    return Error{"the VM has no recovery point" +
                 (task.point ? " at or before " + format_time(*task.point) : "")};
  }
  if (task.planned && (record.damaged || !content.at(*number).is_final)) {
    return Error{"the journal lacks the final delta, so the VM would lose writes"};
  }
  return *number;
}

std::uint64_t unapplied_bytes(const JournalContent& content, std::uint64_t number) {
  std::uint64_t bytes = 0;
  for (; number > content.record.applied; --number) bytes += content.at(number).unpacked;
  return bytes;
}

DiskRoom estimate_room(const ImageSpace& image, std::uint64_t bytes, std::size_t sharing) {
  constexpr std::uint64_t kCluster = 64U << 10;  // the default of qcow2, which one extent can cost
  constexpr std::uint64_t kMetadata = 1U << 20;
  if (image.free / sharing >= bytes * (kCluster / kExtentUnit) + kMetadata) return DiskRoom::ample;
  const std::uint64_t unallocated = image.size - std::min(image.size, image.allocated);
  return image.free < std::min(bytes, unallocated) ? DiskRoom::lacking : DiskRoom::doubtful;
}

}  // namespace clusterd::site

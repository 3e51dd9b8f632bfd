#include "clusterd/site/sender/replica_checker.h"

#include <algorithm>
#include <utility>

namespace clusterd::site {

std::uint64_t total_blocks(const DiskSizes& sizes) {
  std::uint64_t total = 0;
  for (const auto& disk : sizes) total += block_count(disk.second);
  return total;
}

std::optional<Duration> ReplicaChecker::due_in(const ReplicaStatus& replica,
                                               ClusterTime now) const {
  const std::uint64_t total = total_blocks(replica.disks);
  if (options_.period == Duration(0) || replica.check.next >= total) return std::nullopt;
  return replica.check.due(total, options_.period) - now;
}

// The parts of an unfinished delta may already be in the replica.
bool ReplicaChecker::fits(const ReplicaStatus& replica) const {
  return asked_ && asked_->base == replica.base && asked_->check == replica.check &&
         replica.upload.empty();
}

std::optional<QueryHashes> ReplicaChecker::query(const ReplicaStatus& replica, ClusterTime now,
                                                 const std::string& id) {
  if (fits(replica)) return asked_->query;
  asked_.reset();
  const auto due = due_in(replica, now);
  if (!due || *due > Duration(0)) return std::nullopt;
  const std::uint64_t length =
      replica.check.slice_end(total_blocks(replica.disks), options_.period, now) -
      replica.check.next;
  std::uint64_t first = replica.check.next;
  std::uint32_t number = 0;
  auto disk = replica.disks.begin();
  for (; first >= block_count(disk->second); ++disk, ++number) first -= block_count(disk->second);
  const HashRange range{first, std::min(first + length, block_count(disk->second)),
                        options_.slice_time};
  asked_ = Asked{replica.base, replica.check, number, {disk->first, range, id}};
  return asked_->query;
}

void ReplicaChecker::answer(DataReply reply) {
  if (fits(reply.status)) asked_->page = std::move(reply.page);
}

std::optional<CheckedSlice> ReplicaChecker::take(const ReplicaStatus& replica) {
  if (!fits(replica) || !asked_->page) return std::nullopt;
  Asked asked = *std::exchange(asked_, std::nullopt);
  return CheckedSlice{asked.disk, std::move(*asked.page), options_.slice_time};
}

}  // namespace clusterd::site

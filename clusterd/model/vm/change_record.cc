#include "clusterd/model/vm/change_record.h"

#include <algorithm>
#include <bit>
#include <utility>

namespace clusterd {

std::uint64_t change_block_size(std::uint64_t size) {
  const std::uint64_t needed = size / kMaxChangeBlocks + (size % kMaxChangeBlocks != 0 ? 1 : 0);
  return std::bit_ceil(std::max<std::uint64_t>(needed, 64 * 1024));
}

void coarsen(ChangeRecord& record, std::size_t limit) {
  std::vector<std::vector<BlockRange>*> lists;
  std::vector<std::uint32_t> gaps;
  std::size_t count = 0;
  for (auto& [target, disk] : record) {
    for (auto& [name, ranges] : disk.bitmaps) {
      lists.push_back(&ranges);
      count += ranges.size();
      for (std::size_t i = 1; i < ranges.size(); ++i) {
        gaps.push_back(ranges[i].begin - ranges[i - 1].end);
      }
    }
  }
  if (count <= limit || gaps.empty()) return;
  const auto last = gaps.begin() + std::min<std::ptrdiff_t>(count - limit, std::ssize(gaps)) - 1;
  std::ranges::nth_element(gaps, last);
  auto ties = std::count(gaps.begin(), last + 1, *last);
  for (std::vector<BlockRange>* ranges : lists) {
    for (const BlockRange& range : std::exchange(*ranges, {})) {
      const std::uint32_t gap = ranges->empty() ? UINT32_MAX : range.begin - ranges->back().end;
      if (gap < *last || (gap == *last && ties-- > 0)) {
        ranges->back().end = range.end;
      } else {
        ranges->push_back(range);
      }
    }
  }
}

const DiskChanges* changes_until_stop(const ChangeRecord& record, const std::string& target,
                                      const FileVersion& version) {
  const auto found = record.find(target);
  return found != record.end() && found->second.file == version ? &found->second : nullptr;
}

const DiskChanges* changes_until_switchover(const ChangeRecord& record, const std::string& target,
                                            const DiskStamp& now) {
  const auto found = record.find(target);
  if (found == record.end()) return nullptr;
  const std::optional<DiskStamp>& stamp = found->second.stamp;
  if (!stamp || stamp->digest != now.digest) return nullptr;
  const std::int64_t earliest = now.taken - kDiskStampValidity.count();
  return earliest <= stamp->taken && stamp->taken <= now.taken ? &found->second : nullptr;
}

}  // namespace clusterd

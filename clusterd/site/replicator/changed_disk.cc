#include "clusterd/site/replicator/changed_disk.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace clusterd::site {

void ChangedDisk::change(std::uint64_t begin, std::uint64_t end, std::string_view data) {
  erase(begin, end);
  changes_[begin] = {end, std::string(data)};
  changed_bytes_ += data.size();
}

// Returns the first change that begins at `offset` or later. None crosses that offset afterwards.
ChangedDisk::Changes::iterator ChangedDisk::split_at(std::uint64_t offset) {
  const auto next = changes_.lower_bound(offset);
  if (next == changes_.begin() || std::prev(next)->second.end <= offset) return next;
  auto& [begin, head] = *std::prev(next);
  const std::size_t kept = head.data.empty() ? 0 : offset - begin;
  Change tail{head.end, head.data.substr(kept)};
  head.end = offset;
  head.data.resize(kept);
  head.data.shrink_to_fit();
  return changes_.emplace_hint(next, offset, std::move(tail));
}

void ChangedDisk::erase(std::uint64_t begin, std::uint64_t end) {
  auto at = split_at(begin);
  for (const auto last = split_at(end); at != last; at = changes_.erase(at)) {
    changed_bytes_ -= at->second.data.size();
  }
}

Status ChangedDisk::check_size() const {
  if (disk_.size() >= stored_size_) return ok_status();
  return Error{"the disk is smaller than the journal has recorded"};
}

Status ChangedDisk::for_each_data(std::uint64_t begin, std::uint64_t end,
                                  const ServedDisk::RangeHandler& handle) {
  Status done = disk_.for_each_data(begin, std::min(end, stored_size_), handle);
  // The handler may read, which splits changes.
  for (auto at = split_at(begin); done && at != changes_.end() && at->first < end;) {
    const std::uint64_t next = at->second.end;
    if (!at->second.data.empty()) done = handle(at->first, std::min(next, end));
    at = changes_.lower_bound(next);
  }
  return done;
}

Result<std::string> ChangedDisk::read(std::uint64_t begin, std::uint64_t end) {
  std::string data(std::clamp(stored_size_, begin, end) - begin, '\0');
  if (Status done = data.empty() ? ok_status() : disk_.read(begin, data); !done) {
    return done.error();
  }
  data.resize(end - begin);
  auto at = split_at(begin);
  for (const auto last = split_at(end); at != last; ++at) {
    char* place = data.data() + (at->first - begin);
    std::fill_n(place, at->second.end - at->first, '\0');
    std::ranges::copy(at->second.data, place);
  }
  return Result<std::string>(std::move(data));
}

}  // namespace clusterd::site

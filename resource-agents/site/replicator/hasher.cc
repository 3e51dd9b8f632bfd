#include "resource-agents/site/replicator/hasher.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <iterator>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::site {
namespace {

constexpr std::uint64_t kMaxChangedBytes = 64U << 20;
constexpr std::size_t kMaxChanges = 1U << 18;
constexpr std::uint64_t kBlocksPerHashRead = 32;

}  // namespace

Hasher::Hasher(ServedDisk& disk, std::uint64_t size, const ApplyTarget& target)
    : disk_(disk),
      target_(target),
      stored_size_(size),
      size_(size),
      page_{target.range.first, target.range.end} {}

Status Hasher::write(std::uint64_t offset, std::string_view data) {
  // Small changes are cheap to split.
  for (std::size_t at = 0; at < data.size(); at += kDeltaBlock) {
    const std::string_view piece = data.substr(at, kDeltaBlock);
    change(offset + at, offset + at + piece.size(), piece);
  }
  return ok_status();
}

Status Hasher::zero(std::uint64_t offset, std::uint64_t length) {
  change(offset, offset + length, {});
  return ok_status();
}

Status Hasher::resize(std::uint64_t from, std::uint64_t to) {
  size_ = to;
  return to > from ? zero(from, to - from) : ok_status();
}

void Hasher::change(std::uint64_t begin, std::uint64_t end, std::string_view data) {
  if (end <= page_.first * kDeltaBlock || begin >= page_.end * kDeltaBlock) return;
  erase(begin, end);
  changes_[begin] = {end, std::string(data)};
  changed_bytes_ += data.size();
  while (changed_bytes_ > kMaxChangedBytes || changes_.size() > kMaxChanges) {
    page_.end = std::min(page_.end, changes_.rbegin()->first / kDeltaBlock);
    erase(page_.end * kDeltaBlock, UINT64_MAX);
  }
}

// Returns the first change that begins at `offset` or later. None crosses that offset afterwards.
Hasher::Changes::iterator Hasher::split_at(std::uint64_t offset) {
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

void Hasher::erase(std::uint64_t begin, std::uint64_t end) {
  auto at = split_at(begin);
  for (const auto last = split_at(end); at != last; at = changes_.erase(at)) {
    changed_bytes_ -= at->second.data.size();
  }
}

// Returns the numbers of the blocks between these offsets that are not known to be zeros.
Result<std::set<std::uint64_t>> Hasher::blocks_with_data(std::uint64_t begin, std::uint64_t end) {
  std::set<std::uint64_t> blocks;
  const auto add = [&](std::uint64_t from, std::uint64_t to) {
    for (std::uint64_t block = from / kDeltaBlock; block < block_count(std::min(to, end));
         ++block) {
      blocks.insert(block);
    }
  };
  const Status scanned =
      disk_.for_each_data(begin, std::min(end, stored_size_), [&](auto from, auto to) {
        add(from, to);
        return ok_status();
      });
  if (!scanned) return scanned.error();
  for (auto at = split_at(begin); at != changes_.end() && at->first < end; ++at) {
    if (!at->second.data.empty()) add(at->first, at->second.end);
  }
  return blocks;
}

Status Hasher::hash_blocks(std::uint64_t first, std::uint64_t end) {
  const std::uint64_t begin = first * kDeltaBlock;
  const std::uint64_t limit = std::min(size_, end * kDeltaBlock);
  std::string data(std::clamp(stored_size_, begin, limit) - begin, '\0');
  if (Status read = data.empty() ? ok_status() : disk_.read(begin, data); !read) return read;
  data.resize(limit - begin);
  auto at = split_at(begin);
  for (const auto last = split_at(limit); at != last; ++at) {
    char* place = data.data() + (at->first - begin);
    std::fill_n(place, at->second.end - at->first, '\0');
    std::ranges::copy(at->second.data, place);
  }
  for (std::uint64_t block = first; block < end; ++block) {
    const BlockHash hash =
        hash_block(std::string_view(data).substr((block - first) * kDeltaBlock, kDeltaBlock));
    if (hash != BlockHash{}) page_.hashes[block] = hash;
  }
  return ok_status();
}

Status Hasher::fill_page() {
  const auto deadline = std::chrono::steady_clock::now() + target_.range.time;
  const std::uint64_t limit = std::min(size_, page_.end * kDeltaBlock);
  std::uint64_t hashed = 0;
  // Ends the page before `block` if its limits are reached.
  const auto ends_at = [&](std::uint64_t block) {
    const bool ends = block > page_.first && (hashed + kBlocksPerHashRead > kHashesPerPage ||
                                              std::chrono::steady_clock::now() > deadline);
    if (ends) page_.end = block;
    return ends;
  };
  for (std::uint64_t begin = page_.first * kDeltaBlock; begin < limit; begin += kApplierScan) {
    if (ends_at(begin / kDeltaBlock)) break;
    const auto found = blocks_with_data(begin, std::min(limit, begin + kApplierScan));
    if (!found) return found.error();
    for (auto at = found.value().begin(); at != found.value().end();) {
      const std::uint64_t first = *at;
      if (ends_at(first)) return ok_status();
      std::uint64_t end = first;
      for (; at != found.value().end() && *at == end && end - first < kBlocksPerHashRead; ++at) {
        ++end;
      }
      if (Status done = hash_blocks(first, end); !done) return done;
      hashed += end - first;
    }
  }
  return ok_status();
}

Status Hasher::finish() {
  if (disk_.size() < stored_size_) {
    return Error{"the disk is smaller than the journal has recorded"};
  }
  if (Status filled = fill_page(); !filled) return filled;
  const std::string bytes = to_bytes(page_);
  errno = ENOSPC;  // for a short write
  if (::write(target_.hashes, bytes.data(), bytes.size()) == static_cast<ssize_t>(bytes.size())) {
    return ok_status();
  }
  return system_error("cannot write the hashes", errno);
}

}  // namespace clusterd::site

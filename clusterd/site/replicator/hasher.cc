#include "clusterd/site/replicator/hasher.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::site {
namespace {

constexpr std::uint64_t kMaxChangedBytes = 64U << 20;
constexpr std::size_t kMaxChanges = 1U << 18;
constexpr std::uint64_t kBlocksPerHashRead = 32;

}  // namespace

Hasher::Hasher(ServedDisk& disk, std::uint64_t size, const ApplyTarget& target)
    : disk_(disk, size),
      target_(target),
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
  disk_.change(begin, end, data);
  while (disk_.changed_bytes() > kMaxChangedBytes || disk_.changes() > kMaxChanges) {
    page_.end = std::min(page_.end, disk_.last_change() / kDeltaBlock);
    disk_.erase(page_.end * kDeltaBlock, UINT64_MAX);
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
    return ok_status();
  };
  if (const Status scanned = disk_.for_each_data(begin, end, add); !scanned) return scanned.error();
  return blocks;
}

Status Hasher::hash_blocks(std::uint64_t first, std::uint64_t end) {
  const auto read = disk_.read(first * kDeltaBlock, std::min(size_, end * kDeltaBlock));
  if (!read) return read.error();
  const std::string& data = read.value();
  for (std::uint64_t block = first; block < end; ++block) {
    const BlockHash hash = hash_block(
        std::string_view(data).substr((block - first) * kDeltaBlock, kDeltaBlock), page_.key);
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
  if (Status whole = disk_.check_size(); !whole) return whole;
  const auto key = random_hash_key();
  if (!key) return key.error();
  page_.key = key.value();
  if (Status filled = fill_page(); !filled) return filled;
  const std::string bytes = to_bytes(page_);
  errno = ENOSPC;  // for a short write
  if (::write(target_.hashes, bytes.data(), bytes.size()) == static_cast<ssize_t>(bytes.size())) {
    return ok_status();
  }
  return system_error("cannot write the hashes", errno);
}

}  // namespace clusterd::site

// Hasher: computes the hashes that a replica disk would have after some deltas, and only reads it.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/site/delta/apply_request.h"
#include "clusterd/site/replicator/changed_disk.h"

namespace clusterd::site {

// A delta can change a part of a block, so the changes are kept in memory until the disk is read.
// The page ends early if they need too much of it.
class Hasher final : public BlockSink {
 public:
  // `size` is that of the disk before the deltas. `disk` and `target` must outlive the object.
  Hasher(ServedDisk& disk, std::uint64_t size, const ApplyTarget& target);

  Status write(std::uint64_t offset, std::string_view data) override;
  Status zero(std::uint64_t offset, std::uint64_t length) override;
  Status resize(std::uint64_t from, std::uint64_t to) override;
  // Reads the disk, and writes the HashPage to ApplyTarget::hashes.
  Status finish() override;

 private:
  void change(std::uint64_t begin, std::uint64_t end, std::string_view data);
  [[nodiscard]] Result<std::set<std::uint64_t>> blocks_with_data(std::uint64_t begin,
                                                                 std::uint64_t end);
  [[nodiscard]] Status hash_blocks(std::uint64_t first, std::uint64_t end);
  [[nodiscard]] Status fill_page();

  ChangedDisk disk_;
  const ApplyTarget& target_;
  std::uint64_t size_;  // after the deltas so far
  HashPage page_;
};

}  // namespace clusterd::site

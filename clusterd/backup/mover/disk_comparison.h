// DiskComparison: compares the segments that a backup takes from its parent with the disks, and so
// finds the changes that no dirty bitmap has recorded (D5).
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::mover {

class DiskComparison {
 public:
  using Selection = std::function<bool(std::uint64_t)>;  // of segments, by their number

  // `sources` and `inherited` have one element for each disk of `manifest`. The latter shows which
  // segments have the parent's stamp and digest. A segment that differs gets `stamp` and no digest.
  DiskComparison(Manifest& manifest, Stamp stamp, std::vector<block::NbdSource>& sources,
                 std::vector<std::vector<bool>> inherited);

  // Returns the length of the selected segments that remain to be compared, without the holes.
  [[nodiscard]] std::uint64_t pending_bytes(const Selection& selected) const;
  // Compares the selected segments, and all others if one of them differs. The progress that it
  // sends has `later_bytes` in its total. Fails with source_failed or cancelled.
  [[nodiscard]] std::optional<Failure> run(const Selection& selected, std::uint64_t later_bytes);

  [[nodiscard]] std::uint64_t bytes_read() const { return bytes_read_; }
  [[nodiscard]] const std::optional<DiskDifference>& difference() const { return difference_; }

 private:
  [[nodiscard]] Status compare_disks(const Selection& selected, std::uint64_t later_bytes);
  [[nodiscard]] Status compare_segment(std::size_t number, std::uint64_t index);

  Manifest& manifest_;
  const Stamp stamp_;
  std::vector<block::NbdSource>& sources_;
  std::vector<std::vector<bool>> pending_;  // inherited, and not compared yet
  std::string buffer_;
  std::uint64_t bytes_read_ = 0;
  std::optional<DiskDifference> difference_;
};

}  // namespace clusterd::mover

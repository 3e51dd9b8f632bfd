// StagedDisk: a file beside a disk file that receives a restore point, so that the disk stays as it
// is until all data has arrived (D8). Every call can block on the storage.
#pragma once

#include <cstdint>

#include "clusterd/base/result.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Returns whether another file can take the place of `disk`, and `bytes` of data fit beside it.
// That is false for a missing file, a link, a mount point, and a file with an access control list.
[[nodiscard]] bool can_stage(const block::Destination& disk, std::uint64_t bytes);

class StagedDisk {
 public:
  enum class Kind : std::uint8_t {
    replacement,  // a complete image, which is renamed to the disk
    overlay,  // only the differences, which are committed; see reuse_image() for its precondition
  };

  StagedDisk(const block::Destination& disk, Kind kind);
  ~StagedDisk();  // removes the file unless it has become the disk
  StagedDisk(const StagedDisk&) = delete;
  StagedDisk& operator=(const StagedDisk&) = delete;

  [[nodiscard]] const block::Destination& disk() const { return disk_; }
  [[nodiscard]] const block::Destination& staged() const { return staged_; }

  // Creates the empty image. Fails if the file exists; see discard_staged().
  [[nodiscard]] Status create(const block::JobContext& context, std::uint64_t size) const;
  // Gives the disk the staged content durably. The disk keeps its owner and its mode.
  [[nodiscard]] Status install(const block::JobContext& context) const;

 private:
  const block::Destination disk_;
  const Kind kind_;
  block::Destination staged_;
};

// Removes the file that an interrupted restore may have left beside `disk`.
[[nodiscard]] Status discard_staged(const block::Destination& disk);

}  // namespace clusterd::backup

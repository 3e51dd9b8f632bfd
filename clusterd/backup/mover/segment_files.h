// SegmentFiles: a read-only FUSE file system that shows a capture to restic as the files of a
// restore point (protocol/manifest.h).
//
// Every segment has its true content, also if it is unchanged. A restic that misses its parent
// snapshot is therefore slow, but never wrong. A segment's digest is that of the bytes that restic
// has received.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::mover {

class SegmentFiles {
 public:
  // `sources` has one element for each disk of `manifest`. `stamp` is the modification time of the
  // files that are not segments. The destructor sets `stop`, which must interrupt the sources.
  // The digests that are 0 are filled in, and are complete once the manifest's file has been read.
  SegmentFiles(Manifest& manifest, Stamp stamp, std::vector<block::NbdSource>& sources,
               std::atomic<bool>& stop);
  // Unmounts the file system, and fails the reads that are in progress.
  ~SegmentFiles();
  SegmentFiles(const SegmentFiles&) = delete;
  SegmentFiles& operator=(const SegmentFiles&) = delete;

  // Creates the directory, mounts the file system there, and serves it on a new thread.
  [[nodiscard]] std::optional<Failure> mount(const std::string& directory);

  [[nodiscard]] std::uint64_t file_count() const;
  [[nodiscard]] std::uint64_t total_size() const;
  [[nodiscard]] std::uint64_t bytes_read() const;  // from the disks
  // Returns the first failed read. All later reads fail too.
  [[nodiscard]] std::optional<Failure> failure() const;
  // Returns the segment whose content did not match its digest, if that has caused the failure.
  [[nodiscard]] std::optional<DiskDifference> difference() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace clusterd::mover

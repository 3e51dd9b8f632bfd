// RestoreWriter writes a restore point to disks: first beside those that have room, and then in
// place to the others (D8). Every call can block on the storage.
#pragma once

#include <list>
#include <set>
#include <string>
#include <utility>

#include "clusterd/backup/source_point.h"
#include "clusterd/backup/staged_disk.h"

namespace clusterd::backup {

class RestoreWriter {
 public:
  // The disks with the targets `rolled_back` keep their images and backing chains, and receive only
  // the differences. `point` must be open. The references must outlive this object.
  RestoreWriter(const block::JobContext& context, SourcePoint& point, Destinations disks,
                std::set<std::string> rolled_back = {})
      : context_(context),
        point_(point),
        disks_(std::move(disks)),
        rolled_back_(std::move(rolled_back)) {}

  // Writes complete images beside the disks that are not rolled back. Changes no disk.
  [[nodiscard]] RestoreFailure stage_replacements();
  // Reads the data that is not staged, and fails if it does not fit in its disks.
  [[nodiscard]] RestoreFailure verify_unstaged() const;
  // Writes the differences beside the disks that are rolled back. Changes no disk. Precondition:
  // the guest has ended, and `changes` are the result of end_guest().
  [[nodiscard]] RestoreFailure stage_differences(mover::Changes changes);
  // A rename would bypass the locks with which QEMU protects an image.
  [[nodiscard]] RestoreFailure check_staged_unlocked() const;
  // Writes the disks that are not staged, and then installs the staged ones.
  [[nodiscard]] RestoreFailure overwrite();

 private:
  [[nodiscard]] bool is_rolled_back(const block::Destination& disk) const {
    return rolled_back_.contains(disk.image.target);
  }
  [[nodiscard]] Destinations unstaged() const;
  [[nodiscard]] RestoreFailure stage(StagedDisk::Kind kind);
  [[nodiscard]] Result<block::PreparedDisk> prepare(const block::Destination& disk) const;

  const block::JobContext& context_;
  SourcePoint& point_;
  const Destinations disks_;
  const std::set<std::string> rolled_back_;
  mover::Changes changes_;
  std::list<StagedDisk> staged_;
};

}  // namespace clusterd::backup

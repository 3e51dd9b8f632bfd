#include "clusterd/backup/restore_writer.h"

#include <algorithm>
#include <cstdint>
#include <vector>

#include "clusterd/backup/restore_destination.h"

namespace clusterd::backup {

RestoreFailure RestoreWriter::stage_replacements() {
  return stage(StagedDisk::Kind::replacement);
}

RestoreFailure RestoreWriter::stage_differences(mover::Changes changes) {
  changes_ = std::move(changes);
  return stage(StagedDisk::Kind::overlay);
}

RestoreFailure RestoreWriter::stage(StagedDisk::Kind kind) {
  const bool overlay = kind == StagedDisk::Kind::overlay;
  Destinations files;
  std::vector<mover::TargetDisk> targets;
  std::uint64_t bytes = 0;  // the disks may share one file system
  for (const block::Destination& disk : disks_) {
    if (is_rolled_back(disk) != overlay) continue;
    if (auto failed = failure_of(discard_staged(disk))) return failed;
    const std::uint64_t data = point_.space_for(disk);
    if ((overlay && !disk.takes_overlay) || !can_stage(disk, bytes + data)) continue;
    bytes += data;
    const StagedDisk& staged = staged_.emplace_back(disk, kind);
    if (auto failed = failure_of(staged.create(context_, point_.size_of(disk)))) return failed;
    files.push_back(staged.staged());
    targets.push_back({point_.saved_as(disk), {}, overlay, changes_.disks[disk.image.target]});
  }
  return point_.copy_to(context_, files, std::move(targets));
}

Destinations RestoreWriter::unstaged() const {
  Destinations disks = disks_;
  std::erase_if(disks, [&](const block::Destination& disk) {
    return std::ranges::any_of(staged_, [&](const StagedDisk& staged) {
      return staged.disk().image.target == disk.image.target;
    });
  });
  return disks;
}

RestoreFailure RestoreWriter::verify_unstaged() const {
  const Destinations disks = unstaged();
  if (disks.empty()) return std::nullopt;
  auto read = point_.verify(disks);
  if (const auto* failure = std::get_if<mover::Failure>(&read)) return failed_job(*failure);
  // An image that is created again must also hold the data of its former backing files.
  auto& allocated = std::get<mover::Verified>(read).allocated;
  mover::Verified data;
  for (const block::Destination& disk : disks) {
    if (is_rolled_back(disk)) continue;
    data.allocated[disk.image.target] =
        allocated[point_.saved_as(disk)] + block::table_bytes(disk, point_.size_of(disk));
  }
  return failure_of(check_room_in_place(disks, data));
}

RestoreFailure RestoreWriter::check_staged_unlocked() const {
  for (const StagedDisk& staged : staged_) {
    if (auto failed = failure_of(block::check_unlocked(staged.disk()))) return failed;
  }
  return std::nullopt;
}

// A guest may have written any header to a disk while it was raw, so that header is never read.
Result<block::PreparedDisk> RestoreWriter::prepare(const block::Destination& disk) const {
  const std::uint64_t size = point_.size_of(disk);
  if (disk.image.format == "raw" || is_rolled_back(disk)) {
    return block::prepare_destination(context_, disk, size);
  }
  if (const Status done = block::replace_image(context_, disk, size); !done) return done.error();
  return block::PreparedDisk::created;
}

RestoreFailure RestoreWriter::overwrite() {
  Destinations direct = unstaged();
  std::vector<mover::TargetDisk> targets;
  for (block::Destination& disk : direct) {
    const auto prepared = prepare(disk);
    if (!prepared) return failure_of(prepared);
    mover::TargetDisk& target = targets.emplace_back();
    target.target = point_.saved_as(disk);
    target.compare = prepared.value() != block::PreparedDisk::created;
    if (prepared.value() == block::PreparedDisk::kept) {
      target.changes = changes_.disks[disk.image.target];
    }
    if (!target.compare && disk.is_file()) disk = disk.as_new_file(disk.image.path);
  }
  if (auto failed = point_.copy_to(context_, direct, std::move(targets))) return failed;
  if (auto failed = check_staged_unlocked()) return failed;
  for (const StagedDisk& staged : staged_) {
    if (auto failed = failure_of(staged.install(context_))) return failed;
  }
  staged_.clear();
  return std::nullopt;
}

}  // namespace clusterd::backup

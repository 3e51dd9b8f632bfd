// Uses the change record of a stopped VM, as long as its raw files prove that they are unchanged.
// Every call can block on the storage.
#pragma once

#include "clusterd/base/result.h"
#include "clusterd/model/vm/change_record.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::block {

// Returns the version of a disk that consists of one regular file. Returns nullopt for any other
// disk, if the file cannot be opened, or if its file system stores times in whole seconds.
[[nodiscard]] std::optional<FileVersion> file_version(const DiskImage& image);

// Like changes_until_stop(), for the current version of the image.
[[nodiscard]] const DiskChanges* proven_changes(const ChangeRecord& record, const DiskImage& image);

// Returns an empty overlay on `image` that has the bitmaps of `changes`. Its file is in the job's
// directory. Fails if that cannot be written.
[[nodiscard]] Result<DiskImage> with_bitmaps(const JobContext& context, DiskImage image,
                                             const DiskChanges& changes);

}  // namespace clusterd::block

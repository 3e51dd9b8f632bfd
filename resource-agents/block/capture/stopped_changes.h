// Uses the change record of a stopped VM, as long as nothing shows that its disks have changed.
// Every call can block on the storage.
#pragma once

#include "clusterd/base/result.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/os/block_devices.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::block {

// Returns the version of a disk that consists of one regular file. Returns nullopt for any other
// disk, if the file cannot be opened, or if its file system stores times in whole seconds.
[[nodiscard]] std::optional<FileVersion> file_version(const DiskImage& image);

// Like changes_until_stop(), for the current version of the image.
[[nodiscard]] const DiskChanges* proven_changes(const ChangeRecord& record, const DiskImage& image);

// Returns a text that changes when this host's kernel writes to the device or discards a part of
// it. Returns nullopt if the kernel has no such counters.
[[nodiscard]] std::optional<std::string> describe_device_writes(const BlockDevice& device);

// Returns the stamp of a disk, with the time `taken`. Returns nullopt if its file or device cannot
// be examined.
[[nodiscard]] std::optional<DiskStamp> stamp_disk(const DiskImage& image,
                                                  libvirt::Clock::time_point taken);

// Lists the bitmaps of `changes` in `node`. They are usable unless the disk has another size.
void add_bitmaps(BlockNode& node, const DiskChanges& changes);

// Returns an empty overlay on `image` that has the bitmaps of `changes`. Its file is in the job's
// directory. Fails if that cannot be written.
[[nodiscard]] Result<DiskImage> with_bitmaps(const JobContext& context, DiskImage image,
                                             const DiskChanges& changes);

}  // namespace clusterd::block

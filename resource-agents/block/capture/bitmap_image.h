// Converts between a change record and a qcow2 image that has only bitmaps. Such an image is the
// only form in which QEMU stores a bitmap when it ends, or loads one with a single command.
// QEMU's tools cannot fill a bitmap, and starting them would prolong a migration's downtime.
// The format: https://www.qemu.org/docs/master/interop/qcow2.html
#pragma once

#include <cstdint>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/change_record.h"

namespace clusterd::block {

enum class ImageData { internal, external };

// Writes an image without data, and with the bitmaps of `changes`, into the empty file `fd`.
// Ranges are cut off at the end of the disk. Fails on an I/O error or an implausible record.
[[nodiscard]] Status write_bitmap_image(int fd, const DiskChanges& changes, ImageData data);

inline constexpr std::uint64_t kMapCluster = 64U << 10;  // also the default of qemu-img

// Writes an image without bitmaps, whose data is external, into the empty file `fd`. It records
// only which clusters of kMapCluster bytes were written, and grows by at most 128 MiB for each TiB
// of `size`. Fails on an I/O error, or if QEMU cannot open an image of that size.
[[nodiscard]] Status write_block_map(int fd, std::uint64_t size);

// Writes an image without data, which has the result of new_luks_header(), into the empty file
// `fd`. Fails as write_block_map() does.
[[nodiscard]] Status write_encrypted_image(int fd, std::uint64_t size,
                                           std::string_view luks_header);

// Returns the bitmaps of an image from write_bitmap_image(), for a disk of `size` bytes, that were
// recording when QEMU closed it. Fails if QEMU has not closed it, or if it is damaged.
[[nodiscard]] Result<ChangedBlocks> read_bitmap_image(int fd, std::uint64_t size);

}  // namespace clusterd::block

// Anchors prove that a dirty bitmap has recorded every change since its point (D5).
//
// The name of a bitmap proves nothing, because libvirt creates bitmaps of the same name in other
// images. Each bitmap is therefore created together with an anchor: a disabled bitmap that marks
// only the last block of the disk, and whose name has a digest of the image's backing files.
// - libvirt copies no disabled bitmap, so only the original image has the anchor.
// - Shrinking the disk clears the mark, and nothing sets it again.
// - A backing file that is modified or replaced changes the digest.
// - Above a backing image without a modification time, such as a device, both end with QEMU.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/change_record.h"
#include "resource-agents/block/guest/qmp.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::block {

// Bytes for each bit of an anchor. No other bitmap is coarser.
inline constexpr std::uint64_t kAnchorGranularity = 64 * 1024;

// Returns the bytes for each bit of a new bitmap with this name, on a disk of `size` bytes.
// Replication pays for every marked byte on the link, so its bitmaps have 4 KiB up to a disk size
// of 512 GiB. Above that they become coarser, so that each needs at most 16 MiB up to 8 TiB.
[[nodiscard]] std::uint64_t bitmap_granularity(const std::string& bitmap, std::uint64_t size);

// Returns the names of an image's backing files, from the top. Below the layers that the domain's
// XML lists, the headers name them. Blocks, and fails if a header cannot be read.
[[nodiscard]] Result<std::vector<std::string>> find_backing_files(const JobContext& context,
                                                                  DiskImage layer);

// Returns a digest that changes when one of these backing files is modified, and that is the same
// on every node. Of a device it covers only the path. Can block on the storage.
[[nodiscard]] std::string digest_backing_files(const std::vector<std::string>& files);

// Returns the name that the anchor of `bitmap` must have in `node`.
[[nodiscard]] std::string anchor_name(const BlockNode& node, const std::string& bitmap);

// Marks every bitmap of `node` as unusable whose anchor is not among `node.anchors`.
void require_anchors(BlockNode& node);

// Returns whether the bitmaps of `node` are stored in its image. Can block on the storage.
[[nodiscard]] bool has_persistent_bitmaps(const BlockNode& node);

// Adds `bitmap` and its anchor to `node` atomically. Also creates the block node `helper`, which
// the caller must delete, even after a failure. The bitmap begins as the union of `earlier`,
// a list as in block-dirty-bitmap-merge.
[[nodiscard]] Status add_anchored_bitmap(const Monitor& monitor, const BlockNode& node,
                                         const std::string& bitmap, const std::string& helper,
                                         const nlohmann::json& earlier = {});

// Like inspect_image(), but also finds the backing files. A bitmap is usable only if its name
// begins with `prefix` and it has an intact anchor, or if `record` has it with proof.
[[nodiscard]] Result<BlockNode> inspect_tracked_image(const JobContext& context, DiskImage image,
                                                      const std::string& prefix,
                                                      const ChangeRecord& record = {});

}  // namespace clusterd::block

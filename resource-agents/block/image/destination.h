// The disks that a restore or a replica writes. Every call can block on their storage.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::block {

// Returns whether the image is on a block device of this host.
[[nodiscard]] bool is_block_device(const DiskImage& image);

struct Destination {
  DiskImage image;
  std::string xml;  // the <disk> element; a volume is replaced by its path
  bool overwrite = false;
  // It is neither shared, nor passed through, nor a raw LUKS disk outside a file, whose size
  // depends on whether the restore can keep its header.
  bool takes_overlay = false;
  // A declaration may later put a backing chain below the image, whose data must not show.
  bool hides_chain = true;

  [[nodiscard]] bool is_file() const { return image.options.at("file").at("driver") == "file"; }
  // Returns a new file with the format and the encryption of this disk, and without a backing
  // chain. QEMU's tools are confined to it.
  [[nodiscard]] Destination as_new_file(const std::string& path) const;
  // Returns a new qcow2 file above this disk. It is encrypted with the disk's passphrase, if any.
  [[nodiscard]] Destination as_overlay(const std::string& path) const;
};

// Reads no header of the disk.
[[nodiscard]] bool destination_exists(const JobContext& context, const Destination& disk);
// Returns whether an image without a path exists. Fails if its server does not give an answer.
[[nodiscard]] Result<bool> network_image_exists(const JobContext& context, const DiskImage& image);
// Creates `directory` and its parents, which QEMU's user can enter. Fails if they would be created
// on an empty mount point.
[[nodiscard]] Status provide_directory(const std::string& directory);
// Fails if the daemon may not write to `path` or, if that is missing, to its nearest ancestor.
[[nodiscard]] Status check_writable(const std::string& path);
// Fails if a program has locked the file or device for writing, or against other writers.
[[nodiscard]] Status check_unlocked(const Destination& disk);
// Fails if a program has locked the file or device for writing.
[[nodiscard]] Status check_not_written(const DiskImage& image);
// Returns the size that the disk will have after the restore of `size` bytes, which is more for a
// larger raw device. Fails if the disk is not writable or too small. Writes nothing.
[[nodiscard]] Result<std::uint64_t> check_destination(const Destination& disk, std::uint64_t size);
enum class PreparedDisk : std::uint8_t { kept, resized, created };

// Returns the bytes that create_image() needs for the tables of an image of `size` bytes.
[[nodiscard]] std::uint64_t table_bytes(const Destination& disk, std::uint64_t size);

// Creates an empty image. Fails if an RBD image exists. A device, or a file with `overwrite`, is
// overwritten unless it is locked. With `hides_chain`, a qcow2 image reads as zeros above any
// backing chain. A raw device keeps its first `size` bytes, and reads as zeros after them. Fails if
// the path of a file has a link that another user or host may have made; see as_new_file() for
// filling the file with the same protection.
[[nodiscard]] Status create_image(const JobContext& context, const Destination& disk,
                                  std::uint64_t size);
// Like create_image(), but with `overwrite` it also replaces the image on an existing network disk.
// It never reads the former content.
[[nodiscard]] Status replace_image(const JobContext& context, const Destination& disk,
                                   std::uint64_t size);
// Gives an existing image the size `size`. A larger raw device reads as zeros after it. Fails if
// the image is missing, damaged or locked. Precondition: the image is raw, or no guest can have
// written its header, which can name any file of the host.
[[nodiscard]] Result<PreparedDisk> reuse_image(const JobContext& context, const DiskImage& image,
                                               std::uint64_t size);

// Makes the disk a sound image of `size` bytes; a raw block device may be larger. A missing or
// damaged image is created. Never changes an image that another program has locked. It has the
// precondition of reuse_image().
[[nodiscard]] Result<PreparedDisk> prepare_destination(const JobContext& context,
                                                       const Destination& disk, std::uint64_t size);

}  // namespace clusterd::block

// SourceImage: the content of a new volume. An image may come from anywhere, so only a qemu-nbd
// that can reach no other file parses it. Every call can block.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/vm/volume.h"
#include "clusterd/os/free_space.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::volumes {

// Fails if this node has no such file or block device.
[[nodiscard]] Status check_image_present(const block::JobContext& context, const std::string& path);

// Takes the JSON of `qemu-img info`, and fails if the image has a backing file or a data file. A
// guest would see that file, which can be any of the host.
[[nodiscard]] Status check_standalone(const nlohmann::json& info, const std::string& path);

class SourceImage {
 public:
  // Opens a qcow2 or raw image; a name that ends in .raw is not probed. Fails for any other format,
  // for an image that refers to another file, and for one that a QEMU may be writing.
  [[nodiscard]] static Result<SourceImage> open(const block::JobContext& context,
                                                const std::string& path);
  // Makes an ISO image with these files, for cloud-init's NoCloud data source. Fails if xorriso
  // does.
  [[nodiscard]] static Result<SourceImage> pack_seed(
      const block::JobContext& context, const std::map<std::string, std::string>& files);

  // Opens a disk of a snapshot, without a lock. Fails if the volume lacks the snapshot.
  [[nodiscard]] static Result<SourceImage> open_snapshot(const block::JobContext& context,
                                                         const CloneSource& source);

  // Returns the snapshot that this is, or nullptr.
  [[nodiscard]] const CloneSource* snapshot() const { return snapshot_ ? &*snapshot_ : nullptr; }
  // Returns the bytes that a guest would see.
  [[nodiscard]] std::uint64_t size() const { return size_; }

  // Writes the bytes from `begin` to `end` to the same place of a device, and reports the progress.
  // Fails if qemu-img does, or if the job is cancelled.
  [[nodiscard]] Status copy(const block::DiskImage& device, std::uint64_t begin,
                            std::uint64_t end) const;
  // Like copy(), but writes all bytes to a new image. `measure` returns the space of its storage.
  // Also fails as soon as that has a shortage (describe_shortage()) or cannot be measured, because
  // a small compressed image can expand until the other VMs of the storage are paused.
  [[nodiscard]] Status fill(const block::DiskImage& target,
                            const std::function<Result<FreeSpace>()>& measure) const;

 private:
  // Runs `qemu-img convert`. The last of `arguments` is the source.
  [[nodiscard]] Status convert(const block::JobContext& context, std::vector<std::string> arguments,
                               const block::DiskImage& target, std::uint64_t begin,
                               std::uint64_t end) const;

  SourceImage(const block::JobContext& context, block::DiskServer server, std::uint64_t size)
      : context_(context), server_(std::move(server)), size_(size) {}

  const block::JobContext& context_;
  block::DiskServer server_;
  std::uint64_t size_;
  std::optional<CloneSource> snapshot_;
  std::optional<block::DiskImage> file_;  // that has the snapshot, if it still has the same size
};

}  // namespace clusterd::volumes

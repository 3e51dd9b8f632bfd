// ImageFile: reads the bytes of an image, and identifies the file. Every call can block.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/config/image.h"
#include "clusterd/os/descriptor.h"

namespace clusterd {

class ImageFile {
 public:
  // Fails unless `path` leads to a readable file or block device.
  [[nodiscard]] static Result<ImageFile> open(const std::string& path);

  // Describes the file when it was opened, without its content.
  [[nodiscard]] const ImageFingerprint& fingerprint() const { return fingerprint_; }
  [[nodiscard]] bool is_device() const { return is_device_; }
  // Returns whether any later write is certain to change the fingerprint. A device has no times,
  // and those of a file are too coarse just after a write.
  [[nodiscard]] bool shows_changes() const { return shows_changes_; }

  // Returns fewer bytes at the end of the file. Fails on an I/O error.
  [[nodiscard]] Result<std::string> read(std::uint64_t offset, std::size_t length) const;
  // Reads all bytes. Fails on an I/O error, and once `cancelled` returns true.
  [[nodiscard]] Result<Digest> digest(const std::function<bool()>& cancelled) const;

 private:
  ImageFile(std::string path, Descriptor file) : path_(std::move(path)), file_(std::move(file)) {}

  std::string path_;
  Descriptor file_;
  ImageFingerprint fingerprint_;
  bool is_device_ = false;
  bool shows_changes_ = false;
};

// Identifies the image that the user of clusterctl sees, or returns nullopt if that user cannot
// open one. With `is_remote`, this host is not a node, so only a copy can match.
[[nodiscard]] std::optional<ImageFingerprint> fingerprint_local_image(const std::string& path,
                                                                      bool is_remote);

}  // namespace clusterd

// Images: the files that are copied to new volumes.
#pragma once

#include <cstdint>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

enum class ImageFormat : std::uint8_t { raw, qcow2 };
constexpr auto yaml_values(ImageFormat /*unused*/) {
  return schema::values_up_to<ImageFormat::qcow2>("raw", "qcow2");
}

// Identifies an image, whose path can lead to another file on another host, or at a later time.
struct ImageFingerprint {
  std::uint64_t bytes = 0;  // of the file
  Digest inode{};           // of its number and its times, which are equal on all clients of NFS
  Digest content{};         // of all bytes; zero if they have not been read

  [[nodiscard]] bool is_set() const { return inode != Digest{}; }
  // Returns whether both are proven to be the same version of one file, or exact copies.
  [[nodiscard]] bool matches(const ImageFingerprint& other) const {
    return bytes == other.bytes &&
           (inode == other.inode || (content != Digest{} && content == other.content));
  }

  CLUSTERD_FIELDS(s.bytes, s.inode, s.content);
  friend bool operator==(const ImageFingerprint&, const ImageFingerprint&) = default;
};

}  // namespace clusterd

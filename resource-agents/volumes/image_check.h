// Examines images and existing volumes on this node, for image_rules.h. Every call can block.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/image.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::volumes {

struct CheckedImage {
  ImageAnswer answer;
  block::DiskImage image{};  // with its format, if `answer` has no cause
};

// Returns the file as a raw image, with the user that may read it. Fails if libvirt is unavailable.
[[nodiscard]] Result<block::DiskImage> locate_image(const block::JobContext& context,
                                                    const std::string& path);

// Decides whether the file may be copied to a volume. It counts as `missing` unless it matches
// `wanted`, if that is set. The daemon remembers the result until the file changes.
[[nodiscard]] CheckedImage check_source_image(const block::JobContext& context,
                                              const std::string& path,
                                              std::optional<ImageFormat> declared,
                                              const ImageFingerprint& wanted = {});

// The same for an inquiry.
[[nodiscard]] inline ImageAnswer inspect_source_image(const block::JobContext& context,
                                                      const std::string& path,
                                                      std::optional<ImageFormat> declared) {
  return check_source_image(context, path, declared).answer;
}

// Fails if the image was written, replaced or removed since its check.
[[nodiscard]] Status check_image_unchanged(const CheckedImage& checked);

// Fails if an existing file or device is not a sound disk in the format of `volume`. If a guest
// `has_used` it, or is using it, only a raw file with a qcow2 header fails.
[[nodiscard]] Status check_existing_volume(const block::JobContext& context,
                                           const block::DiskImage& volume,
                                           std::optional<ImageFormat> declared, bool has_used);

// Takes the JSON of `qemu-img info`, and fails if the image has a backing file or a data file. A
// guest would see that file, which can be any of the host.
[[nodiscard]] Status check_standalone(const nlohmann::json& info, const std::string& path);

}  // namespace clusterd::volumes

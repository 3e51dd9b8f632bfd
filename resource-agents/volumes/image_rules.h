// The decision whether a file may become the disk of a VM. It does no I/O of its own.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/model/config/image.h"
#include "resource-agents/volumes/disk_extent.h"

namespace clusterd::volumes {

enum class ImageFault : std::uint8_t {
  none,
  empty,
  web_page,
  archive,
  other_format,
  qcow2_named_raw,
  not_qcow2,
  not_a_disk,
  incomplete,
  damaged,
  unwritten,  // it has its full length, but lacks tables
};

struct ImageResult {
  ImageFault fault = ImageFault::none;
  ImageFormat format = ImageFormat::raw;
  std::string_view found{};  // the kind of an archive, or another format
  DiskExtent extent{};
};

// Evaluates an image that is to be copied. One that is declared as raw is not read.
[[nodiscard]] ImageResult evaluate_image(std::string_view path, std::optional<ImageFormat> declared,
                                         const ImageBytes& image);

// Evaluates an existing volume, which a VM will open as `format`. A raw one may have any data that
// is not recognizably something else.
[[nodiscard]] ImageResult evaluate_volume(ImageFormat format, const ImageBytes& image);

// Completes the result on a qcow2 image with the JSON of `qemu-img check`.
[[nodiscard]] ImageResult evaluate_qcow2_check(ImageResult result, const nlohmann::json& check);

// Returns the cause and the next step, for a file of `size` bytes. Returns "" without a fault.
[[nodiscard]] std::string describe_fault(const ImageResult& result, const std::string& path,
                                         std::uint64_t size);

}  // namespace clusterd::volumes

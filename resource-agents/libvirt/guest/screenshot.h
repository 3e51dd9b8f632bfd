// Converts a screenshot from QEMU to PNG. The guest controls the image, so it is validated.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"

namespace clusterd::libvirt {

// The size limit of a screenshot in bytes: 4096 x 4096 pixels and a header.
inline constexpr std::size_t kMaxScreenshotBytes = 3UL * 4096 * 4096 + 64;

// Takes binary PPM with 8 bits per channel (ppm(5), "P6"). Fails for any other input.
[[nodiscard]] Result<std::string> png_of_ppm(std::string_view ppm);

}  // namespace clusterd::libvirt

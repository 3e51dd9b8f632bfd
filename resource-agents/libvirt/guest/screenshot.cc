#include "resource-agents/libvirt/guest/screenshot.h"

#include <png.h>

#include <charconv>
#include <cstdint>
#include <optional>

namespace clusterd::libvirt {
namespace {

constexpr std::uint32_t kLongestSide = 16384;

bool is_space(char c) {
  return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}

// Removes white space and one number from the start of `text`, and returns the number.
std::optional<std::uint32_t> take_number(std::string_view& text) {
  while (!text.empty() && is_space(text.front())) text.remove_prefix(1);
  std::uint32_t number = 0;
  const auto [end, problem] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (problem != std::errc{}) return std::nullopt;
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  return number;
}

}  // namespace

Result<std::string> png_of_ppm(std::string_view ppm) {
  if (!ppm.starts_with("P6")) return Error{"the screenshot is not a binary PPM image"};
  ppm.remove_prefix(2);
  const auto width = take_number(ppm);
  const auto height = take_number(ppm);
  const auto brightest = take_number(ppm);
  const bool sized = width && height && *width > 0 && *height > 0 && *width <= kLongestSide &&
                     *height <= kLongestSide;
  if (!sized || brightest != 255 || ppm.empty() || !is_space(ppm.front())) {
    return Error{"the screenshot has an invalid PPM header"};
  }
  ppm.remove_prefix(1);
  if (ppm.size() != std::size_t{3} * *width * *height) {
    return Error{"the size of the screenshot does not match its PPM header"};
  }
  png_image image{};
  image.version = PNG_IMAGE_VERSION;
  image.width = *width;
  image.height = *height;
  image.format = PNG_FORMAT_RGB;
  png_alloc_size_t size = PNG_IMAGE_PNG_SIZE_MAX(image);
  std::string png(size, '\0');
  if (png_image_write_to_memory(&image, png.data(), &size, 0, ppm.data(), 0, nullptr) == 0) {
    return Error{std::string("libpng: ") + image.message};
  }
  png.resize(size);
  return png;
}

}  // namespace clusterd::libvirt

// A guest screenshot from QEMU. It must be converted to a PNG with the same pixels, or rejected.
// runs: 15000
#include "resource-agents/libvirt/guest/screenshot.h"

#include <png.h>

#include "clusterd/base/assert.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

void fuzz_one(std::string_view input) {
  const auto png = libvirt::png_of_ppm(input);
  if (!png) return fuzz::check_text(png.error().message);
  png_image image{};
  image.version = PNG_IMAGE_VERSION;
  const std::string& bytes = png.value();
  CLUSTERD_ASSERT(png_image_begin_read_from_memory(&image, bytes.data(), bytes.size()) != 0);
  image.format = PNG_FORMAT_RGB;
  std::string pixels(PNG_IMAGE_SIZE(image), '\0');
  CLUSTERD_ASSERT(png_image_finish_read(&image, nullptr, pixels.data(), 0, nullptr) != 0);
  CLUSTERD_ASSERT(input.ends_with(pixels));
}

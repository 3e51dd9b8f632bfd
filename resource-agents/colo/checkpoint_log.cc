#include "resource-agents/colo/checkpoint_log.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <string_view>

namespace clusterd::colo {
namespace {

// The errors of QEMU 11.1 for each point at which the stream can end. The last one is that of the
// memory. A device has the same text, but after kDeviceError.
constexpr std::array<std::string_view, 8> kStreamErrors = {
    "Can't receive COLO message",
    "Can't send COLO message",
    "Failed to get value for COLO message",
    "VMState data, less than expected",
    "Failed to load section ID: stream error",
    "Failed to read section ID",
    "Read section footer failed",
    "Failed to load vmstate version_id"};
constexpr std::string_view kDeviceError = "error while loading state for instance";

}  // namespace

bool shows_lost_connection(std::string_view log, std::string_view copy) {
  // libvirt may have escaped characters of the directory.
  const std::size_t start = log.rfind(copy.substr(copy.rfind('/') + 1));
  if (start == std::string_view::npos) return false;
  const auto has = [&](std::string_view text) {
    return log.find(text, start) != std::string_view::npos;
  };
  return !has(kDeviceError) && std::ranges::any_of(kStreamErrors, has);
}

}  // namespace clusterd::colo

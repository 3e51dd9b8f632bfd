#include "resource-agents/libvirt/firmware/file_marker.h"

#include <fmt/core.h>

#include <charconv>
#include <cstdint>
#include <optional>
#include <random>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::libvirt {

Result<FileMarker> read_marker(const std::string& path) {
  const auto content = read_stable(path + kMarkerSuffix);
  if (!content) return content.error();
  FileMarker marker;
  if (!content.value()) return marker;
  const std::string& text = content.value()->bytes;
  const char* const end = text.data() + text.size();
  const char* const rest = std::from_chars(text.data(), end, marker.location.value).ptr;
  if (const auto uuid = Uuid::parse(trimmed(std::string_view(rest, end)))) marker.owner = {*uuid};
  return marker;
}

Result<FirmwareLocation> read_location(const std::string& path) {
  const auto marker = read_marker(path);
  if (!marker) return marker.error();
  return marker.value().location;
}

Result<FirmwareLocation> mark_location(const std::string& path, std::optional<VmId> owner) {
  const auto known = read_marker(path);
  if (!known) return known.error();
  FirmwareLocation location = known.value().location;
  if (location != FirmwareLocation{} && (!owner || known.value().owner == owner)) return location;
  if (location == FirmwareLocation{} || known.value().owner) {
    std::random_device random;
    location = FirmwareLocation(std::uniform_int_distribution<std::uint64_t>(1)(random));
  }
  const std::string text = fmt::format("{}\n{}", location.value, owner ? owner->str() + "\n" : "");
  const Status written = replace_file(path + kMarkerSuffix, text);
  if (!written) return written.error();
  return location;
}

}  // namespace clusterd::libvirt

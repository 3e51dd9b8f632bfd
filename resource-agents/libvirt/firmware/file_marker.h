// The marker beside a firmware file, which gives the file its FirmwareLocation (R32).
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd::libvirt {

inline constexpr const char* kMarkerSuffix = ".clusterd-location";

struct FileMarker {
  FirmwareLocation location;  // 0 if the file has no valid marker
  std::optional<VmId> owner;  // earlier releases have not recorded it
};

// `path` is that of the firmware file. Both fail if the marker exists and is unreadable.
[[nodiscard]] Result<FileMarker> read_marker(const std::string& path);
[[nodiscard]] Result<FirmwareLocation> read_location(const std::string& path);

// Returns the location of the file, and writes a marker if it has none. With `owner`, the marker
// also names that VM, and the file of another VM gets a new location. Fails on an I/O error.
[[nodiscard]] Result<FirmwareLocation> mark_location(const std::string& path,
                                                     std::optional<VmId> owner);

}  // namespace clusterd::libvirt

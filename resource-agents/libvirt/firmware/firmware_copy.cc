#include "resource-agents/libvirt/firmware/firmware_copy.h"

#include <fmt/core.h>

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/libvirt/firmware/file_marker.h"
#include "resource-agents/libvirt/firmware/firmware_keys.h"

namespace clusterd::libvirt::firmware {
namespace {

// A storage must not be able to present an older version as a later one.
std::string owner_of_copy(const Copy& copy, FirmwareKind kind) {
  return fmt::format("copy {} {} {} {}", copy.vm.str(), static_cast<int>(kind), copy.location.value,
                     copy.modified);
}

Result<std::optional<Copy>> copy_from(const KeyRing& keys, VmId vm, const FollowedFile& file,
                                      const std::string& path) {
  const auto content = read_stable(path);
  if (!content) return content.error();
  // The marker is read last, because it goes before another VM's guest writes to the path.
  const auto location = read_location(path);
  if (!location) return location.error();
  const std::optional<FileContent>& found = content.value();
  if (!found || location.value() != file.location) return std::optional<Copy>();
  Copy copy{vm, file.location, found->modified, {}, {}};
  FirmwareFile sealed;
  const Status done = keys.seal(owner_of_copy(copy, file.kind), found->bytes, sealed);
  if (!done) return done.error();
  copy.key = sealed.key;
  copy.content = std::move(sealed.content);
  return std::optional(std::move(copy));
}

}  // namespace

std::string key_directory(const std::string& state_dir) {
  return state_dir + "/firmware/keys";
}

std::string followed_directory(const std::string& state_dir) {
  return state_dir + "/firmware/followed";
}

std::string received_directory(const std::string& state_dir, VmId vm) {
  return state_dir + "/firmware/received/" + vm.str();
}

Result<std::optional<Copy>> make_copy(const KeyRing& keys, VmId vm, const FollowedFile& file) {
  auto copy = copy_from(keys, vm, file, file.path);
  if (file.saved_path.empty() || !copy || copy.value()) return copy;
  return copy_from(keys, vm, file, file.saved_path);
}

std::optional<std::string> open_later_copy(const KeyRing& keys, VmId vm, FirmwareKind kind,
                                           const FirmwareFile& logged, FoundCopies& found) {
  std::ranges::sort(found.copies, std::greater{}, &Copy::modified);
  for (const Copy& copy : found.copies) {
    // Only two times of the same file can be compared. A copy of another file is from another run,
    // or precedes a restore.
    if (copy.vm != vm || copy.location != logged.location) continue;
    if (copy.modified <= logged.modified) continue;
    auto bytes = keys.open(owner_of_copy(copy, kind), {"", {}, 0, copy.key, copy.content});
    if (bytes) return std::move(bytes).value();
    add_to_list(found.problem, bytes.error().in("cannot decrypt a copy").message, "; ");
  }
  return std::nullopt;
}

}  // namespace clusterd::libvirt::firmware

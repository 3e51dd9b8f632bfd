#include "resource-agents/backup/point_firmware.h"

#include <filesystem>

#include "resource-agents/libvirt/firmware_file.h"

namespace clusterd::backup {

const std::string* firmware_in(const mover::Manifest& manifest, FirmwareKind kind) {
  const auto found =
      manifest.files.find(kind == FirmwareKind::uefi ? mover::kNvramFile : mover::kTpmFile);
  return found == manifest.files.end() ? nullptr : &found->second;
}

Status install_firmware(const mover::Manifest& manifest, const FirmwarePaths& paths) {
  using libvirt::firmware::make_directories;
  for (const auto& [kind, path] : paths) {
    const std::string* bytes = firmware_in(manifest, kind);
    if (bytes == nullptr) continue;
    Status done = ok_status();
    if (kind != FirmwareKind::uefi) {
      // These are libvirt's modes. It gives the inner directory and its files to swtpm's user.
      const auto inner = std::filesystem::path(path).parent_path();
      done = make_directories(inner.parent_path(), 0711);
      if (done) done = make_directories(inner, 0700);
    }
    if (done) done = libvirt::firmware::replace_file(path, *bytes);
    if (!done) return done;
  }
  return ok_status();
}

}  // namespace clusterd::backup

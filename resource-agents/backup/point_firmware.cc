#include "resource-agents/backup/point_firmware.h"

#include <filesystem>

#include "clusterd/os/safe_file.h"
#include "resource-agents/backup/restore_destination.h"

namespace clusterd::backup {

Result<std::map<FirmwareKind, std::string>> read_firmware(libvirt::FirmwareStore& store, VmId vm,
                                                          const FirmwarePaths& paths,
                                                          const FirmwareFiles& replicated,
                                                          bool active) {
  std::map<FirmwareKind, std::string> files;
  for (const auto& [kind, path] : paths) {
    const auto known = replicated.find(kind);
    if (!active && known != replicated.end() && !known->second.content.empty()) {
      const auto keys = store.keys();
      const auto bytes = keys ? keys.value().open(vm, kind, known->second) : keys.error();
      if (!bytes) return bytes.error();
      files[kind] = bytes.value();
      continue;
    }
    const auto local = read_stable(path);
    if (!local) return local.error();
    if (local.value()) {
      files[kind] = local.value()->bytes;
    } else if (active || known != replicated.end()) {
      return Error{"the firmware file " + path + " is missing on this node"};
    }
  }
  return files;
}

const std::string* firmware_in(const mover::Manifest& manifest, FirmwareKind kind) {
  const auto found =
      manifest.files.find(kind == FirmwareKind::uefi ? mover::kNvramFile : mover::kTpmFile);
  return found == manifest.files.end() ? nullptr : &found->second;
}

Status install_firmware(const mover::Manifest& manifest, const FirmwarePaths& paths) {
  for (const auto& [kind, path] : paths) {
    const std::string* bytes = firmware_in(manifest, kind);
    if (bytes == nullptr) continue;
    Status done = ok_status();
    if (kind == FirmwareKind::uefi) {
      done = provide_directory(std::filesystem::path(path).parent_path());
    } else {
      // These are libvirt's modes. It gives the inner directory and its files to swtpm's user.
      const auto inner = std::filesystem::path(path).parent_path();
      done = make_directories(inner.parent_path(), 0711);
      if (done) done = make_directories(inner, 0700);
    }
    if (done) done = replace_file(path, *bytes);
    if (!done) return done;
  }
  return ok_status();
}

}  // namespace clusterd::backup

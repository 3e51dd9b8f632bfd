#include "resource-agents/block/guest/point_firmware.h"

#include <filesystem>

#include "clusterd/os/safe_file.h"
#include "resource-agents/block/image/destination.h"

namespace clusterd::block {

Result<FirmwareContents> read_firmware(libvirt::FirmwareStore& store, VmId vm,
                                       const FirmwarePaths& paths, const FirmwareFiles& replicated,
                                       bool active) {
  FirmwareContents files;
  for (const auto& [kind, path] : paths) {
    const auto known = replicated.find(kind);
    if (!active && known != replicated.end() && !known->second.content.empty()) {
      const auto bytes = store.open_newest(vm, kind, known->second);
      if (!bytes) return bytes.error();
      files[kind] = bytes.value();
      continue;
    }
    const auto foreign = active ? Result<bool>(false) : store.is_foreign(vm, path);
    if (!foreign) return foreign.error();
    const auto local = read_stable(path);
    if (!local) return local.error();
    if (local.value() && !foreign.value()) {
      files[kind] = local.value()->bytes;
    } else if (active || known != replicated.end()) {
      return Error{"the firmware file " + path + " is missing on this node"};
    }
  }
  return files;
}

Status install_firmware(const FirmwareContents& contents, const FirmwarePaths& paths) {
  for (const auto& [kind, path] : paths) {
    const auto bytes = contents.find(kind);
    if (bytes == contents.end()) continue;
    Status done = ok_status();
    if (kind == FirmwareKind::uefi) {
      done = provide_directory(std::filesystem::path(path).parent_path());
    } else {
      // These are libvirt's modes. It gives the inner directory and its files to swtpm's user.
      const auto inner = std::filesystem::path(path).parent_path();
      done = make_directories(inner.parent_path(), 0711);
      if (done) done = make_directories(inner, 0700);
    }
    if (done) done = replace_file(path, bytes->second);
    if (!done) return done;
  }
  return ok_status();
}

}  // namespace clusterd::block

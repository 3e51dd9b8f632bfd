// Reads which other files the header of a disk image names. Running qemu-img for each disk would
// cost more than all other checks of a VM together. Source: QEMU, docs/interop/qcow2.txt.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/os/descriptor.h"

namespace clusterd {

// The names are as in the header, and are empty if it has none.
struct ImageHeader {
  std::string backing{};
  std::string backing_format{};
  std::string data_file{};
  std::uint64_t size = 0;        // the bytes that a guest sees of a qcow2 image; otherwise 0
  bool is_other_format = false;  // QED or VMDK, which can name files too
};

// Opens only a regular file or a block device, and otherwise fails with EINVAL in errno. The writer
// of an image chooses the path of its backing file, and opening a character device can have
// effects, such as starting a watchdog.
[[nodiscard]] Descriptor open_image(const std::string& path);

// Returns nullopt, with the cause in errno, if the file cannot be read. Can block on the storage.
[[nodiscard]] std::optional<ImageHeader> read_image_header(const Descriptor& file);

// Returns whether QEMU takes a name in a header for a path, and not for json: or a protocol.
[[nodiscard]] bool is_path_in_header(const std::string& name);

}  // namespace clusterd

// How long must an image be, according to its own tables? The functions accept any content.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

namespace clusterd::volumes {

struct ImageBytes {
  std::uint64_t size = 0;
  // Returns at most `length` bytes, and fewer at the end of the image.
  std::function<std::string(std::uint64_t offset, std::size_t length)> read;
};

struct DiskExtent {
  std::string_view source;  // what states the length, such as "partition table"
  std::uint64_t bytes = 0;
  bool has_empty_table = false;  // qcow2: an L2 table is all zeros
};

// Returns nullopt unless the image begins with a partition table, a boot sector or a file system.
[[nodiscard]] std::optional<DiskExtent> raw_disk_extent(const ImageBytes& image);

// Returns the end of the last table or data that a guest would read, or nullopt if the header or
// the tables are invalid. QEMU reads zeros behind the end of a file, and `qemu-img check` overlooks
// up to one missing cluster. Source: docs/interop/qcow2.txt of QEMU.
[[nodiscard]] std::optional<DiskExtent> qcow2_extent(const ImageBytes& image);

}  // namespace clusterd::volumes

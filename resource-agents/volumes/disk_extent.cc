#include "resource-agents/volumes/disk_extent.h"

#include <algorithm>
#include <bit>
#include <limits>

namespace clusterd::volumes {
namespace {

constexpr std::uint64_t kDiskSector = 512;

// Bytes behind the end read as zeros.
class Fields {
 public:
  explicit Fields(std::string bytes) : bytes_(std::move(bytes)) {}

  [[nodiscard]] bool has(std::size_t at, std::string_view text) const {
    return at <= bytes_.size() && std::string_view(bytes_).substr(at).starts_with(text);
  }
  [[nodiscard]] std::uint64_t little(std::size_t at, std::size_t width) const {
    std::uint64_t value = 0;
    while (width > 0) value = value << 8 | byte(at + --width);
    return value;
  }
  [[nodiscard]] std::uint64_t big(std::size_t at, std::size_t width) const {
    std::uint64_t value = 0;
    for (std::size_t i = 0; i < width; ++i) value = value << 8 | byte(at + i);
    return value;
  }
  [[nodiscard]] bool is_zero() const { return bytes_.find_first_not_of('\0') == std::string::npos; }

 private:
  [[nodiscard]] std::uint64_t byte(std::size_t at) const {
    return at < bytes_.size() ? static_cast<unsigned char>(bytes_[at]) : 0U;
  }

  std::string bytes_;
};

DiskExtent extent_of(std::string_view source, std::uint64_t count, std::uint64_t unit) {
  constexpr std::uint64_t kLargest = std::numeric_limits<std::uint64_t>::max();
  return {source, unit != 0 && count > kLargest / unit ? kLargest : count * unit};
}

// ---- Raw disks ----

bool has_boot_signature(const Fields& start) {
  return start.has(510, "\x55\xaa");
}

std::optional<DiskExtent> partition_table_extent(const Fields& start) {
  constexpr std::string_view kSource = "partition table";
  // A GPT ends with its backup header.
  for (const std::size_t sector : {512U, 4096U}) {
    if (!start.has(sector, "EFI PART")) continue;
    return extent_of(kSource, start.little(sector + 32, 8) + 1, sector);
  }
  if (!has_boot_signature(start)) return std::nullopt;
  std::uint64_t end = 0;
  for (std::size_t entry = 446; entry < 510; entry += 16) {
    // The boot sector of a file system has code here.
    if ((start.little(entry, 1) & 0x7f) != 0) return std::nullopt;
    if (start.little(entry + 4, 1) == 0) continue;
    end = std::max(end, start.little(entry + 8, 4) + start.little(entry + 12, 4));
  }
  return end == 0 ? std::nullopt : std::optional(extent_of(kSource, end, kDiskSector));
}

std::optional<DiskExtent> file_system_extent(const Fields& start) {
  constexpr std::size_t kExt = 1024;
  constexpr std::size_t kIso = 32768;
  constexpr std::size_t kBtrfs = 65536;
  if (start.has(0, "XFSB")) return extent_of("XFS file system", start.big(8, 8), start.big(4, 4));
  if (start.has(0, "hsqs")) return extent_of("SquashFS file system", start.little(40, 8), 1);
  if (start.has(3, "NTFS    ")) {
    return extent_of("NTFS file system", start.little(40, 8), start.little(11, 2));
  }
  if (start.has(3, "EXFAT   ")) {
    return extent_of("exFAT file system", start.little(72, 8), 1U << (start.little(108, 1) & 15));
  }
  if (has_boot_signature(start) && (start.has(54, "FAT") || start.has(82, "FAT32"))) {
    const std::uint64_t few = start.little(19, 2);
    return extent_of("FAT file system", few != 0 ? few : start.little(32, 4), start.little(11, 2));
  }
  if (start.has(512, "LABELONE")) return extent_of("LVM label", start.little(576, 8), 1);
  if (start.has(kExt + 56, "\x53\xef") && start.little(kExt + 24, 4) <= 6) {
    const bool is_64bit = (start.little(kExt + 96, 4) & 0x80) != 0;
    const std::uint64_t high = is_64bit ? start.little(kExt + 336, 4) : 0;
    return extent_of("ext file system", high << 32 | start.little(kExt + 4, 4),
                     1024U << start.little(kExt + 24, 4));
  }
  if (start.has(4086, "SWAPSPACE2")) {
    return extent_of("swap header", start.little(1028, 4) + 1, 4096);
  }
  if (start.has(kIso, "\1CD001")) {
    return extent_of("ISO file system", start.little(kIso + 80, 4), start.little(kIso + 128, 2));
  }
  if (start.has(kBtrfs + 64, "_BHRfS_M")) {
    return extent_of("Btrfs file system", start.little(kBtrfs + 209, 8), 1);
  }
  return std::nullopt;
}

// ---- qcow2 ----

constexpr std::uint64_t kClusterOffsetMask = 0x00ff'ffff'ffff'fe00;

struct Qcow2Layout {
  std::uint64_t cluster_bits = 0;
  std::uint64_t guest_bytes = 0;
  bool has_subclusters = false;

  [[nodiscard]] std::uint64_t cluster() const { return std::uint64_t{1} << cluster_bits; }
  [[nodiscard]] std::uint64_t entry_bytes() const { return has_subclusters ? 16 : 8; }
  [[nodiscard]] std::uint64_t entries() const { return cluster() / entry_bytes(); }

  // Returns where the data of the L2 entry at `at` ends in the file, or 0 if it has none.
  [[nodiscard]] std::uint64_t data_end(const Fields& table, std::size_t at,
                                       std::uint64_t guest_offset) const {
    const std::uint64_t entry = table.big(at, 8);
    if ((entry >> 62 & 1) != 0) {  // compressed, with a length in whole sectors
      const std::uint64_t offset_bits = 62 - (cluster_bits - 8);
      const std::uint64_t offset = entry & ((std::uint64_t{1} << offset_bits) - 1);
      const std::uint64_t further = entry << 2 >> 2 >> offset_bits;
      return (offset / kDiskSector + further + 1) * kDiskSector;
    }
    // A preallocated cluster may read as zeros without being in the file.
    std::uint64_t used = (entry & 1) != 0 ? 0 : cluster();
    if (has_subclusters) {
      used =
          cluster() / 32 * static_cast<std::uint64_t>(64 - std::countl_zero(table.big(at + 12, 4)));
    }
    const std::uint64_t offset = entry & kClusterOffsetMask;
    return offset == 0 || used == 0 ? 0 : offset + std::min(used, guest_bytes - guest_offset);
  }
};

}  // namespace

std::optional<DiskExtent> raw_disk_extent(const ImageBytes& image) {
  const Fields start(image.read(0, 68U << 10));
  if (auto table = partition_table_extent(start)) return table;
  if (auto system = file_system_extent(start)) return system;
  if (has_boot_signature(start)) return DiskExtent{"boot sector", kDiskSector};
  return std::nullopt;
}

std::optional<DiskExtent> qcow2_extent(const ImageBytes& image) {
  constexpr std::size_t kHeaderBytes = 104;
  constexpr std::uint64_t kMaxTables = 4U << 20;  // QEMU's limit
  DiskExtent extent{"qcow2 metadata", kHeaderBytes};
  if (image.size < extent.bytes) return extent;
  const Fields header(image.read(0, kHeaderBytes));
  const bool has_features = header.big(4, 4) >= 3;
  const Qcow2Layout layout{header.big(20, 4), header.big(24, 8),
                           has_features && (header.big(72, 8) & 16) != 0};
  const std::uint64_t tables = header.big(36, 4);
  const std::uint64_t first_level = header.big(40, 8);
  if (layout.cluster_bits < 9 || layout.cluster_bits > 21 || tables > kMaxTables ||
      first_level > kClusterOffsetMask) {
    return std::nullopt;
  }
  extent.bytes = std::max(extent.bytes, first_level + tables * 8);
  if (extent.bytes > image.size) return extent;
  const Fields offsets(image.read(first_level, tables * 8));
  std::uint64_t table_bytes = 0;
  for (std::uint64_t number = 0; number < tables; ++number) {
    const std::uint64_t offset = offsets.big(number * 8, 8) & kClusterOffsetMask;
    if (offset == 0) continue;
    extent.bytes = std::max(extent.bytes, offset + layout.cluster());
    if (offset + layout.cluster() > image.size) continue;
    // Tables that overlap could make a small file take hours.
    table_bytes += layout.cluster();
    if (table_bytes > image.size) return std::nullopt;
    const Fields table(image.read(offset, layout.cluster()));
    extent.has_empty_table = extent.has_empty_table || table.is_zero();
    for (std::uint64_t index = 0; index < layout.entries(); ++index) {
      const std::uint64_t guest_offset = (number * layout.entries() + index) * layout.cluster();
      if (guest_offset >= layout.guest_bytes) break;
      extent.bytes = std::max(extent.bytes,
                              layout.data_end(table, index * layout.entry_bytes(), guest_offset));
    }
  }
  return extent;
}

}  // namespace clusterd::volumes

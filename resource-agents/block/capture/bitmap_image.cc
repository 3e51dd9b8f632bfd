#include "resource-agents/block/capture/bitmap_image.h"

#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <string>

#include "clusterd/os/file.h"

namespace clusterd::block {
namespace {

// A bitmap fits into one cluster. QEMU needs 16 MiB of tables for each TiB that it writes to.
constexpr int kImageClusterBits = 19;
constexpr std::uint64_t kImageCluster = 1U << kImageClusterBits;
static_assert(kImageCluster * 8 == kMaxChangeBlocks);
constexpr std::uint64_t kMaxL1Bytes = 32U << 20;  // QEMU's limit
constexpr std::size_t kImageHeaderSize = 104;
constexpr std::uint64_t kBitmapsExtension = 0x23852875;
constexpr std::uint64_t kEncryptionExtension = 0x0537be77;
constexpr std::uint64_t kRecordingFlag = 2;  // the flag 1 means that QEMU has the bitmap open
constexpr std::size_t kMaxImageBitmaps = 32;
constexpr std::size_t kMaxBitmapName = 255;

// The clusters of a new image. Two for each bitmap follow: its table and its bits.
constexpr std::uint64_t kRefcountTable = 1, kRefcounts = 2, kL1Table = 3, kDirectory = 4;
constexpr std::uint64_t kBitmaps = 5;

struct ImageField {
  std::uint64_t value;
  int bytes;
};

std::string big_endian(std::initializer_list<ImageField> fields) {
  std::string bytes;
  for (const ImageField& field : fields) {
    for (int i = field.bytes; i-- > 0;) bytes += static_cast<char>(field.value >> (8 * i));
  }
  return bytes;
}

// Each entry of the L1 table stands for one cluster of entries, which have eight bytes.
std::uint64_t l1_entries(int cluster_bits, std::uint64_t size) {
  return (size >> (2 * cluster_bits - 3)) + 1;
}

std::string image_header(int cluster_bits, std::uint64_t size, ImageData data, bool has_bitmaps,
                         bool has_luks = false) {
  return big_endian({{0x514649fb, 4},
                     {3, 4},  // the version
                     {0, 8},  // no backing file
                     {0, 4},
                     {static_cast<std::uint64_t>(cluster_bits), 4},
                     {size, 8},
                     {has_luks ? 2U : 0U, 4},
                     {l1_entries(cluster_bits, size), 4},
                     {kL1Table << cluster_bits, 8},
                     {kRefcountTable << cluster_bits, 8},
                     {1, 4},
                     {0, 4},  // no snapshots
                     {0, 8},
                     {data == ImageData::external ? 4U : 0U, 8},
                     {0, 8},
                     {has_bitmaps ? 1U : 0U, 8},  // the bitmaps are valid
                     {4, 4},                      // refcounts have 16 bits
                     {kImageHeaderSize, 4}});
}

std::string refcounts_of(std::uint64_t used_clusters) {
  std::string refcounts;
  for (std::uint64_t i = 0; i < used_clusters; ++i) refcounts += big_endian({{1, 2}});
  return refcounts;
}

std::uint64_t number_at(const std::string& bytes, std::size_t offset, std::size_t length) {
  std::uint64_t value = 0;
  for (const char byte : bytes.substr(std::min(offset, bytes.size()), length)) {
    value = value << 8 | static_cast<unsigned char>(byte);
  }
  return value;
}

// Returns fewer bytes at the end of the file, and none after an error.
std::string image_bytes(int fd, std::uint64_t offset, std::size_t length) {
  std::string bytes(length, '\0');
  const ssize_t got = ::pread(fd, bytes.data(), length, static_cast<off_t>(offset));
  bytes.resize(static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
  return bytes;
}

std::uint32_t change_block_count(std::uint64_t size) {
  const std::uint64_t block = change_block_size(size);
  return static_cast<std::uint32_t>((size + block - 1) / block);
}

std::uint64_t granularity_bits(std::uint64_t size) {
  return static_cast<std::uint64_t>(std::countr_zero(change_block_size(size)));
}

std::string bits_of(const std::vector<BlockRange>& ranges, std::uint32_t blocks) {
  std::string bits((blocks + 7) / 8, '\0');
  for (const BlockRange& range : ranges) {
    for (std::uint32_t i = range.begin; i < std::min(range.end, blocks); ++i) {
      bits[i / 8] = static_cast<char>(bits[i / 8] | 1 << (i % 8));
    }
  }
  return bits;
}

std::vector<BlockRange> ranges_of(const std::string& bits, std::uint32_t blocks) {
  std::vector<BlockRange> ranges;
  for (std::uint32_t i = 0; i < blocks; ++i) {
    if (bits[i / 8] == 0) i |= 7;
    if ((bits[i / 8] >> (i % 8) & 1) == 0) continue;
    if (ranges.empty() || ranges.back().end != i) ranges.push_back({i, i});
    ++ranges.back().end;
  }
  return ranges;
}

// `table` is the offset of the bitmap's only table entry.
Result<std::vector<BlockRange>> read_stored_bitmap(int fd, std::uint64_t table,
                                                   std::uint32_t blocks) {
  const std::string entry = image_bytes(fd, table, 8);
  const std::uint64_t cluster = number_at(entry, 0, 8);
  const std::size_t length = (blocks + 7) / 8;
  // The values 0 and 1 stand for a cluster in which all bits have that value.
  const std::string bits = cluster > 1 ? image_bytes(fd, cluster, length)
                                       : std::string(length, cluster == 1 ? '\xff' : '\0');
  if (entry.size() != 8 || bits.size() != length) return Error{"a stored bitmap is incomplete"};
  return ranges_of(bits, blocks);
}

// `luks_header` is empty for an image without encryption.
Status write_empty_image(int fd, std::uint64_t size, ImageData data, std::string_view luks_header) {
  constexpr int kBits = std::countr_zero(kMapCluster);
  const std::uint64_t l1_bytes = l1_entries(kBits, size) * 8;
  if (l1_bytes > kMaxL1Bytes) return Error{"the disk is too large"};
  const std::uint64_t luks = kL1Table + (l1_bytes + kMapCluster - 1) / kMapCluster;
  const std::uint64_t clusters = luks + (luks_header.size() + kMapCluster - 1) / kMapCluster;
  std::string header = image_header(kBits, size, data, false, !luks_header.empty());
  if (!luks_header.empty()) {
    header += big_endian(
        {{kEncryptionExtension, 4}, {16, 4}, {luks * kMapCluster, 8}, {luks_header.size(), 8}});
  }
  const bool written =
      ::ftruncate(fd, static_cast<off_t>(clusters * kMapCluster)) == 0 &&
      write_fully(fd, 0, header) &&
      write_fully(fd, kRefcountTable * kMapCluster, big_endian({{kRefcounts * kMapCluster, 8}})) &&
      write_fully(fd, kRefcounts * kMapCluster, refcounts_of(clusters)) &&
      write_fully(fd, luks * kMapCluster, luks_header);
  return written ? ok_status() : system_error("cannot write an empty image", errno);
}

}  // namespace

Status write_bitmap_image(int fd, const DiskChanges& changes, ImageData data) {
  const std::uint64_t count = changes.bitmaps.size();
  if (count > kMaxImageBitmaps || l1_entries(kImageClusterBits, changes.size) > kImageCluster / 8) {
    return Error{"the disk is too large or has too many bitmaps"};
  }
  bool written = ::ftruncate(fd, static_cast<off_t>((kBitmaps + 2 * count) * kImageCluster)) == 0;
  const auto put = [&](std::uint64_t cluster, const std::string& bytes) {
    written = written && write_fully(fd, cluster * kImageCluster, bytes);
  };
  std::string directory;
  std::uint64_t next = kBitmaps;
  for (const auto& [name, ranges] : changes.bitmaps) {
    directory += big_endian({{next * kImageCluster, 8},
                             {1, 4},  // entries in the table
                             {kRecordingFlag, 4},
                             {1, 1},  // a dirty bitmap
                             {granularity_bits(changes.size), 1},
                             {name.size(), 2},
                             {0, 4}});
    directory += name + std::string(-name.size() % 8, '\0');
    put(next, big_endian({{(next + 1) * kImageCluster, 8}}));
    put(next + 1, bits_of(ranges, change_block_count(changes.size)));
    next += 2;
  }
  std::string header = image_header(kImageClusterBits, changes.size, data, count > 0);
  if (count > 0) {
    header += big_endian({{kBitmapsExtension, 4},
                          {24, 4},
                          {count, 4},
                          {0, 4},
                          {directory.size(), 8},
                          {kDirectory * kImageCluster, 8}});
  }
  put(0, header);
  put(kRefcountTable, big_endian({{kRefcounts * kImageCluster, 8}}));
  put(kRefcounts, refcounts_of(count > 0 ? next : kDirectory));
  put(kDirectory, directory);
  return written ? ok_status() : system_error("cannot write an image for bitmaps", errno);
}

Status write_block_map(int fd, std::uint64_t size) {
  return write_empty_image(fd, size, ImageData::external, "");
}

Status write_encrypted_image(int fd, std::uint64_t size, std::string_view luks_header) {
  constexpr std::uint64_t kSector = 512;  // qemu-img rounds a size up too
  return write_empty_image(fd, (size + kSector - 1) / kSector * kSector, ImageData::internal,
                           luks_header);
}

Result<ChangedBlocks> read_bitmap_image(int fd, std::uint64_t size) {
  const Error open{"QEMU has not stored the bitmaps"};
  const std::string header = image_bytes(fd, 0, 4096);
  std::size_t at = number_at(header, 100, 4);
  while (number_at(header, at, 4) != kBitmapsExtension) {
    if (number_at(header, at, 4) == 0) return open;
    at += 8 + (number_at(header, at + 4, 4) + 7) / 8 * 8;
  }
  const std::uint64_t count = number_at(header, at + 8, 4);
  const bool valid = (number_at(header, 88, 8) & 1) != 0;
  if (!valid || number_at(header, 24, 8) != size || count > kMaxImageBitmaps) return open;
  ChangedBlocks bitmaps;
  std::uint64_t next = number_at(header, at + 24, 8);
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::string entry = image_bytes(fd, next, 24 + kMaxBitmapName);
    const std::size_t length = number_at(entry, 18, 2);
    if (entry.size() < 24 + length || number_at(entry, 8, 4) != 1 ||
        number_at(entry, 12, 4) != kRecordingFlag ||
        number_at(entry, 17, 1) != granularity_bits(size) || number_at(entry, 20, 4) != 0) {
      return open;
    }
    auto ranges = read_stored_bitmap(fd, number_at(entry, 0, 8), change_block_count(size));
    if (!ranges) return ranges.error();
    bitmaps[entry.substr(24, length)] = std::move(ranges).value();
    next += 24 + (length + 7) / 8 * 8;
  }
  return bitmaps;
}

}  // namespace clusterd::block

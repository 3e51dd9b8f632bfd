#include "resource-agents/site/delta/delta.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <zstd.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"

namespace clusterd::site {
namespace {

constexpr std::size_t kMaxUnpackedFirmware = 64U << 20;  // the variable store of an ARM guest
constexpr std::size_t kMaxPointName = 128;
constexpr std::size_t kSha256Length = 32;

bool is_all_zeros(std::string_view data) {
  return data.empty() ||
         (data.front() == 0 && std::memcmp(data.data(), data.data() + 1, data.size() - 1) == 0);
}

std::string sha256_of(std::string_view data) {
  std::string sum(kSha256Length, '\0');
  const int result = gnutls_hash_fast(GNUTLS_DIG_SHA256, data.data(), data.size(), sum.data());
  CLUSTERD_ASSERT(result == 0);
  return sum;
}

std::string part_checksum(const DeltaPart& part) {
  return sha256_of(to_bytes(std::pair(part.extents, sha256_of(part.packed))));
}

std::string zstd_pack(std::string_view data) {
  std::string packed(ZSTD_compressBound(data.size()), '\0');
  const std::size_t size =
      ZSTD_compress(packed.data(), packed.size(), data.data(), data.size(), ZSTD_CLEVEL_DEFAULT);
  CLUSTERD_ASSERT(!ZSTD_isError(size));
  packed.resize(size);
  return packed;
}

// Decompression in one call needs no window, so `size` bounds its memory.
Result<std::string> zstd_unpack(std::string_view packed, std::size_t size) {
  std::string data(size, '\0');
  const std::size_t found = ZSTD_decompress(data.data(), size, packed.data(), packed.size());
  if (ZSTD_isError(found)) return Error{ZSTD_getErrorName(found)}.in("cannot decompress the data");
  if (found != size) return Error{fmt::format("the data has {} bytes instead of {}", found, size)};
  return Result<std::string>(std::move(data));
}

bool extent_fits(const DeltaExtent& extent, std::uint64_t disk_size) {
  return extent.length != 0 && extent.offset % kExtentUnit == 0 && extent.offset < disk_size &&
         extent.length <= disk_size - extent.offset &&
         (extent.length % kExtentUnit == 0 || extent.offset + extent.length == disk_size);
}

}  // namespace

void PartBuilder::add_block(std::uint32_t disk, std::uint64_t offset, std::string_view data) {
  const bool zeros = is_all_zeros(data);
  add_extent({disk, offset, data.size(), zeros});
  if (!zeros) data_ += data;
}

void PartBuilder::add_zeros(std::uint32_t disk, std::uint64_t offset, std::uint64_t length) {
  add_extent({disk, offset, length, true});
}

void PartBuilder::add_extent(const DeltaExtent& extent) {
  CLUSTERD_ASSERT(!full());
  DeltaExtent* last = extents_.empty() ? nullptr : &extents_.back();
  if (last && last->disk == extent.disk && last->zeros == extent.zeros &&
      last->offset + last->length == extent.offset) {
    last->length += extent.length;
  } else {
    extents_.push_back(extent);
  }
}

bool PartBuilder::full() const {
  return extents_.size() == kMaxPartExtents || data_.size() + kDeltaBlock > kMaxPartData;
}

DeltaPart PartBuilder::take() {
  DeltaPart part{std::exchange(extents_, {}), data_.empty() ? "" : zstd_pack(data_)};
  data_.clear();
  seal_part(part);
  return part;
}

void seal_part(DeltaPart& part) {
  part.checksum = part_checksum(part);
}

bool is_point_name(std::string_view text) {
  return is_name_within(text, kMaxPointName);
}

Status check_manifest(const DeltaManifest& manifest) {
  if (!is_point_name(manifest.point) || !is_point_name(manifest.base)) {
    return Error{"the name of the point or of its base is invalid"};
  }
  if (manifest.time.ms <= 0) return Error{"the time of the point is invalid"};
  if (!manifest.check.is_valid()) return Error{"the state of the check is invalid"};
  if (manifest.disks.size() > kMaxDeltaDisks) return Error{"the point has too many disks"};
  for (const auto& [target, size] : manifest.disks) {
    if (!is_point_name(target)) return Error{"the name of a disk is invalid"};
    if (size == 0 || size > kMaxDeltaDiskSize) {
      return Error{fmt::format("the size of the disk {} is invalid", target)};
    }
  }
  return ok_status();
}

Result<std::size_t> check_extents(const DeltaPart& part, const DiskSizes& disks) {
  if (part.checksum.size() != kSha256Length) return Error{"the part has no SHA-256"};
  if (part.extents.size() > kMaxPartExtents) return Error{"the part has too many extents"};
  std::vector<std::uint64_t> sizes;
  for (const auto& disk : disks) sizes.push_back(disk.second);
  std::pair<std::uint32_t, std::uint64_t> position;
  std::size_t data = 0;
  for (const DeltaExtent& extent : part.extents) {
    if (extent.disk >= sizes.size() || !extent_fits(extent, sizes[extent.disk])) {
      return Error{"an extent is not aligned, or is outside its disk"};
    }
    if (std::pair(extent.disk, extent.offset) < position) return Error{"the extents do not ascend"};
    position = {extent.disk, extent.offset + extent.length};
    if (extent.zeros) continue;
    if (extent.length > kMaxPartData - data) return Error{"the part has too much data"};
    data += extent.length;
  }
  if (part.packed.size() > (data == 0 ? 0 : ZSTD_compressBound(data))) {
    return Error{"the part has more data than its extents"};
  }
  return data;
}

Result<std::string> unpack_part(const DeltaPart& part, const DiskSizes& disks) {
  const auto size = check_extents(part, disks);
  if (!size) return size.error();
  if (part_checksum(part) != part.checksum) return Error{"the part does not match its SHA-256"};
  return size.value() == 0 ? std::string() : zstd_unpack(part.packed, size.value());
}

Result<std::string> pack_firmware(std::string_view file) {
  std::string packed = zstd_pack(file);
  if (file.size() <= kMaxUnpackedFirmware && packed.size() <= kMaxPackedFirmware) return packed;
  return Error{
      fmt::format("the firmware file exceeds {} bytes when compressed", kMaxPackedFirmware)};
}

Result<std::string> unpack_firmware(std::string_view packed) {
  // The codes for an unknown size and for an error exceed the limit too.
  const auto size = ZSTD_getFrameContentSize(packed.data(), packed.size());
  if (size > kMaxUnpackedFirmware) return Error{"the firmware file is damaged or too large"};
  return zstd_unpack(packed, size);
}

BlockHash hash_block(std::string_view data) {
  if (is_all_zeros(data)) return {};
  return *from_bytes<BlockHash>(sha256_of(data).substr(0, sizeof(BlockHash)));
}

}  // namespace clusterd::site

#include "clusterd/site/delta/delta.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <zstd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"

namespace clusterd::site {
namespace {

constexpr std::size_t kMaxUnpackedFirmware = 64U << 20;  // the variable store of an ARM guest
constexpr std::size_t kMaxPointName = 128;
constexpr std::size_t kSmallestSampledPart = 4U << 20;
constexpr std::size_t kSampleStride = 17 * kExtentUnit;
constexpr std::uint32_t kEncryptedRecord = 1U << 31;

Digest part_checksum(const DeltaPart& part) {
  return digest_of(to_bytes(part.extents, digest_of(part.packed.view())));
}

// Returns the zstd frame, which is in `buffer`.
std::string_view zstd_pack(std::string_view data, std::string& buffer) {
  buffer.resize(std::max(buffer.size(), ZSTD_compressBound(data.size())));
  const std::size_t size =
      ZSTD_compress(buffer.data(), buffer.size(), data.data(), data.size(), ZSTD_CLEVEL_DEFAULT);
  CLUSTERD_ASSERT(!ZSTD_isError(size));
  return {buffer.data(), size};
}

// Encrypted disks and compressed files are common, and a sample recognizes them at a seventeenth of
// the cost. The stride is a prime number of units, so the sample has every position of a block.
bool may_compress(std::string_view data, std::string& buffer) {
  if (data.size() < kSmallestSampledPart) return true;
  std::string sample;
  for (std::size_t at = 0; at < data.size(); at += kSampleStride) {
    sample += data.substr(at, kExtentUnit);
  }
  return zstd_pack(sample, buffer).size() < sample.size();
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

std::optional<std::uint64_t> write_part_record(int file, std::uint64_t offset,
                                               const std::string& encoded, const PartData& data,
                                               const std::optional<DataKey>& key) {
  const auto write_both = [&](const std::string& head, std::string_view rest) {
    const bool written =
        write_fully(file, offset, head) && write_fully(file, offset + head.size(), rest);
    return written ? std::optional<std::uint64_t>(head.size() + rest.size()) : std::nullopt;
  };
  const auto length = static_cast<std::uint32_t>(encoded.size() + data.size());
  if (!key) return write_both(to_bytes(length) + encoded, data.view());
  const auto encrypted = encrypt_data(*key, std::string(encoded).append(data.view()));
  if (!encrypted) {
    errno = EKEYREJECTED;
    return std::nullopt;
  }
  return write_both(
      to_bytes(static_cast<std::uint32_t>(encrypted.value().size()) | kEncryptedRecord),
      encrypted.value());
}

std::uint32_t part_record_length(std::string_view head) {
  return from_bytes<std::uint32_t>(head).value_or(0) & ~kEncryptedRecord;
}

Status decrypt_part_record(std::string_view head, std::string& rest,
                           const std::optional<DataKey>& key) {
  if ((from_bytes<std::uint32_t>(head).value_or(0) & kEncryptedRecord) == 0) return ok_status();
  auto plain = key ? decrypt_data(*key, rest) : Error{"a part has an invalid length"};
  if (!plain) return plain.error();
  rest = std::move(plain).value();
  return ok_status();
}

bool is_all_zeros(std::string_view data) {
  return data.empty() ||
         (data.front() == 0 && std::memcmp(data.data(), data.data() + 1, data.size() - 1) == 0);
}

void PartBuilder::add_block(std::uint32_t disk, std::uint64_t offset, std::string_view data) {
  const bool zeros = is_all_zeros(data);
  add_extent({disk, offset, data.size(), zeros});
  if (zeros) return;
  if (data_.empty()) data_.reserve(kMaxPartData);
  data_ += data;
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
  const std::string_view frame = may_compress(data_, frame_) ? zstd_pack(data_, frame_) : data_;
  DeltaPart part{std::exchange(extents_, {}),
                 PartData(frame.size() < data_.size() ? std::string(frame) : std::move(data_))};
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
  if (part.packed.size() > data) return Error{"the part has more data than its extents"};
  return data;
}

Result<PartData> unpack_part(const DeltaPart& part, const DiskSizes& disks) {
  const auto size = check_extents(part, disks);
  if (!size) return size.error();
  if (part_checksum(part) != part.checksum) return Error{"the part does not match its checksum"};
  if (part.packed.size() == size.value()) return part.packed;
  auto data = zstd_unpack(part.packed.view(), size.value());
  if (!data) return data.error();
  return PartData(std::move(data).value());
}

Result<std::string> pack_firmware(std::string_view file) {
  std::string buffer;
  std::string packed(zstd_pack(file, buffer));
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

Result<HashKey> random_hash_key() {
  HashKey key;
  const int result = gnutls_rnd(GNUTLS_RND_KEY, &key, sizeof key);
  if (result != 0) return Error{gnutls_strerror(result)}.in("cannot create a key for hashes");
  return key;
}

BlockHash hash_block(std::string_view data, const HashKey& key) {
  if (is_all_zeros(data)) return {};
  std::string secret = to_bytes(key);
  const gnutls_datum_t datum{reinterpret_cast<unsigned char*>(secret.data()),
                             static_cast<unsigned>(secret.size())};
  // A repeated nonce reveals the key to a reader of the hashes, but both sites have the key anyway.
  const std::array<char, 12> nonce{};
  std::string tag(sizeof(BlockHash), '\0');
  std::size_t size = tag.size();
  gnutls_aead_cipher_hd_t cipher = nullptr;
  const int opened = gnutls_aead_cipher_init(&cipher, GNUTLS_CIPHER_AES_128_GCM, &datum);
  CLUSTERD_ASSERT(opened == 0);
  const int result = gnutls_aead_cipher_encrypt(cipher, nonce.data(), nonce.size(), data.data(),
                                                data.size(), tag.size(), "", 0, tag.data(), &size);
  gnutls_aead_cipher_deinit(cipher);
  CLUSTERD_ASSERT(result == 0);
  return *from_bytes<BlockHash>(tag);
}

}  // namespace clusterd::site

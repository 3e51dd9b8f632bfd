// The format of a delta, which leads a VM's replica from one recovery point to the next.
//
// A delta is a sequence of parts. Each part is bounded and can be verified alone: it has a list of
// extents, their data, and a checksum. All decoders accept any input.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/model/data/replica_check.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/file.h"
#include "clusterd/site/delta/data_cipher.h"

namespace clusterd::site {

inline constexpr std::uint64_t kDeltaBlock = kCheckedBlock;  // the unit of hashes and of positions
inline constexpr std::uint64_t kExtentUnit = 4096;
inline constexpr std::uint64_t kHashesPerPage = 65'536;  // 4 GiB of data
inline constexpr std::size_t kMaxPartData = 8U << 20;    // bytes, before compression
inline constexpr std::size_t kMaxPartExtents = 4096;
inline constexpr std::size_t kMaxDeltaDisks = 64;
inline constexpr std::uint64_t kMaxDeltaDiskSize = 64ULL << 40;
inline constexpr std::size_t kMaxPackedFirmware = 256 * 1024;  // bytes of one file

// The size of each disk as the guest sees it, by the text of its DiskId.
using DiskSizes = std::map<std::string, std::uint64_t>;
// The content of firmware files, each from pack_firmware().
using PackedFirmware = std::map<FirmwareKind, std::string>;

struct DeltaManifest {
  std::string point;  // never used before, or equal to `base`; see is_point_name()
  std::string base;   // ReplicaStatus::base; the delta fits on nothing else
  ClusterTime time;   // the sender's wall clock, not later than the capture
  // All replicated disks. A disk that is new or has grown reads as zeros beyond its previous size.
  DiskSizes disks;
  bool is_final = false;  // the VM has stopped for a switchover
  ReplicaCheck check{};   // with this delta; the receiver stores it with the point
  PointDisks layout{};    // `disks` with their targets, and the declared ones that the guest lacks

  CLUSTERD_FIELDS(s.point, s.base, s.time, s.disks, s.is_final, s.check, s.layout);
  friend bool operator==(const DeltaManifest&, const DeltaManifest&) = default;
};

// Begins at a multiple of kExtentUnit, and ends at one or at the end of the disk.
struct DeltaExtent {
  std::uint32_t disk = 0;  // the position in DeltaManifest::disks
  std::uint64_t offset = 0;
  std::uint64_t length = 0;
  bool zeros = false;  // the extent has no data in the part, and may have any length

  CLUSTERD_FIELDS(s.disk, s.offset, s.length, s.zeros);
};

// Constant bytes that are never copied. A copy into new memory would cost more than encrypting
// them.
class PartData {
 public:
  PartData() = default;
  explicit PartData(std::string bytes)
      : owner_(std::make_shared<const std::string>(std::move(bytes))), view_(*owner_) {}
  // The result and its copies are valid only as long as `bytes`.
  [[nodiscard]] static PartData borrow(std::string_view bytes) {
    PartData data;
    data.view_ = bytes;
    return data;
  }

  [[nodiscard]] std::string_view view() const { return view_; }
  [[nodiscard]] std::size_t size() const { return view_.size(); }

 private:
  std::shared_ptr<const std::string> owner_;
  std::string_view view_;
};

// In a message or a file, `packed` follows the encoding of the value that has the part.
struct DeltaPart {
  std::vector<DeltaExtent> extents;  // ascending by disk and offset, without overlap
  PartData packed;  // the data of the extents, or else a zstd frame of it that is shorter
  // Of the other two members. It only detects damage, because TLS authenticates the sender.
  Digest checksum{};

  CLUSTERD_FIELDS(s.extents, s.checksum);
};

// Decodes the value at the beginning of `bytes`. Returns it and the rest, which it borrows, or
// nullopt if it is malformed.
template <class T>
[[nodiscard]] std::optional<std::pair<T, PartData>> decode_with_data(std::string_view bytes) {
  Reader reader(bytes);
  T value;
  reader.read(value);
  if (!reader.ok()) return std::nullopt;
  const PartData rest = PartData::borrow(bytes.substr(encoded_size(value)));
  return std::pair(std::move(value), rest);
}

// Writes a record at `offset`: the length of the rest in 32 bits, `encoded`, and `data`. With a
// key, the rest is encrypted, and the highest bit of the length is set. Returns the size of the
// record, or nullopt and sets errno.
[[nodiscard]] std::optional<std::uint64_t> write_part_record(int file, std::uint64_t offset,
                                                             const std::string& encoded,
                                                             const PartData& data,
                                                             const std::optional<DataKey>& key);
// Returns the length of the rest of a record that begins with the four bytes `head`.
[[nodiscard]] std::uint32_t part_record_length(std::string_view head);
// Decrypts the `rest` of a record, unless it is not encrypted. Fails if it is damaged.
[[nodiscard]] Status decrypt_part_record(std::string_view head, std::string& rest,
                                         const std::optional<DataKey>& key);

// A file that begins with `length` bytes of DeltaParts from write_part_record().
struct DeltaFile {
  std::string name;
  std::uint64_t length = 0;
  DiskSizes disks;

  CLUSTERD_FIELDS(s.name, s.length, s.disks);
};

// Collects blocks, and compresses them into parts.
class PartBuilder {
 public:
  // Appends at most kDeltaBlock bytes, which take no room if they are all zeros. Preconditions:
  // !full(), and they are aligned like a DeltaExtent and follow the previous ones.
  void add_block(std::uint32_t disk, std::uint64_t offset, std::string_view data);
  // Appends any number of zeros, with the same preconditions.
  void add_zeros(std::uint32_t disk, std::uint64_t offset, std::uint64_t length);
  [[nodiscard]] bool full() const;
  // Returns the part, which may have no extents, and begins the next one.
  [[nodiscard]] DeltaPart take();

 private:
  void add_extent(const DeltaExtent& extent);

  std::vector<DeltaExtent> extents_;
  std::string data_;
  std::string frame_;  // keeps its memory for the next part
};

[[nodiscard]] bool is_all_zeros(std::string_view data);

// Sets the checksum of a part from its other members.
void seal_part(DeltaPart& part);

// Returns whether `text` has 1 to 128 letters, digits, '.', '_' or '-', and begins with a letter or
// a digit.
[[nodiscard]] bool is_point_name(std::string_view text);
[[nodiscard]] Status check_manifest(const DeltaManifest& manifest);
// Returns the length of the part's data without unpacking it. Fails if the part breaks a limit or
// has an extent outside `disks`.
[[nodiscard]] Result<std::size_t> check_extents(const DeltaPart& part, const DiskSizes& disks);
// Returns the data of the part's extents, one after the other. Fails as check_extents() does, or
// if the part is damaged. The result may borrow what the part borrows.
[[nodiscard]] Result<PartData> unpack_part(const DeltaPart& part, const DiskSizes& disks);

// Fails if the result would exceed kMaxPackedFirmware. Equal files give equal results.
[[nodiscard]] Result<std::string> pack_firmware(std::string_view file);
[[nodiscard]] Result<std::string> unpack_firmware(std::string_view packed);

// The secret of one HashPage. The default is valid, but not secret.
struct HashKey {
  std::uint64_t first = 0;
  std::uint64_t second = 0;

  CLUSTERD_FIELDS(s.first, s.second);
};
[[nodiscard]] Result<HashKey> random_hash_key();

// A block's AES-GMAC (NIST SP 800-38D). A guest sees neither keys nor hashes, so two blocks that it
// has chosen collide with a probability of about 2^-116. A block of zeros has a hash of zeros,
// whatever its length and the key.
struct BlockHash {
  std::uint64_t first = 0;
  std::uint64_t second = 0;

  CLUSTERD_FIELDS(s.first, s.second);
  friend bool operator==(const BlockHash&, const BlockHash&) = default;
};
[[nodiscard]] BlockHash hash_block(std::string_view data, const HashKey& key);

// The blocks of a disk from the number `first` to before `end`, which may lie beyond the disk.
struct HashRange {
  std::uint64_t first = 0;
  std::uint64_t end = 0;
  Duration time{0};  // for which the disk may be read; at least one block is hashed

  CLUSTERD_FIELDS(s.first, s.end, s.time);
  friend bool operator==(const HashRange&, const HashRange&) = default;
};

// The hashes of the beginning of a HashRange. Holes cost nothing, so a page can cover any length.
struct HashPage {
  std::uint64_t first = 0;
  std::uint64_t end = 0;
  // By the number of the block, at most kHashesPerPage. The other blocks are zeros.
  std::map<std::uint64_t, BlockHash> hashes{};
  HashKey key{};

  CLUSTERD_FIELDS(s.first, s.end, s.hashes, s.key);
};

[[nodiscard]] constexpr std::uint64_t block_count(std::uint64_t size) {
  return (size + kDeltaBlock - 1) / kDeltaBlock;
}

}  // namespace clusterd::site

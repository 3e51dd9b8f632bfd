// The format of a delta, which leads a VM's replica from one recovery point to the next.
//
// A delta is a sequence of parts. Each part is bounded and can be verified alone: it has a list of
// extents, one zstd frame with their data, and a SHA-256. All decoders accept any input.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/model/data/replica_check.h"
#include "clusterd/model/vm/firmware.h"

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

struct DeltaPart {
  std::vector<DeltaExtent> extents;  // ascending by disk and offset, without overlap
  std::string packed;                // the data of the extents; empty if they have none
  std::string checksum{};            // the SHA-256 of the other two members

  CLUSTERD_FIELDS(s.extents, s.packed, s.checksum);
};

// A file that begins with `length` bytes of encoded parts, each after its length in 32 bits.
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
};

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
// if the part is damaged.
[[nodiscard]] Result<std::string> unpack_part(const DeltaPart& part, const DiskSizes& disks);

// Fails if the result would exceed kMaxPackedFirmware. Equal files give equal results.
[[nodiscard]] Result<std::string> pack_firmware(std::string_view file);
[[nodiscard]] Result<std::string> unpack_firmware(std::string_view packed);

// The first half of a block's SHA-256. A block of zeros has a hash of zeros, whatever its length.
struct BlockHash {
  std::uint64_t first = 0;
  std::uint64_t second = 0;

  CLUSTERD_FIELDS(s.first, s.second);
  friend bool operator==(const BlockHash&, const BlockHash&) = default;
};
[[nodiscard]] BlockHash hash_block(std::string_view data);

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

  CLUSTERD_FIELDS(s.first, s.end, s.hashes);
};

[[nodiscard]] constexpr std::uint64_t block_count(std::uint64_t size) {
  return (size + kDeltaBlock - 1) / kDeltaBlock;
}

}  // namespace clusterd::site

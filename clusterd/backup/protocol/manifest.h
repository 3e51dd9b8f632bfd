// The content of a restore point. Its restic snapshot has these files:
//
//   manifest.json            the Manifest below
//   files/NAME               the entries of Manifest::files again, for a restore with restic alone
//   disks/TARGET/FFFF/NNNNNN segment number N of a disk, in folder N / 256; both are decimal
//
// Only the manifest shows which segments are zeros. These have no file, and every other segment has
// a file of its full length.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/backup/protocol/segment_path.h"
#include "clusterd/base/digest.h"
#include "clusterd/base/result.h"
#include "clusterd/model/data/backup_comparison.h"

namespace clusterd::mover {

inline constexpr const char* kManifestFile = "manifest.json";
// Of one disk. restic spends about 85 microseconds on each unchanged segment that has a file.
inline constexpr std::uint64_t kMaxSegments = 262'144;

// Keys of Manifest::files. Only the domain XML is always present.
inline constexpr const char* kDomainFile = "domain.xml";  // with which the guest was running
inline constexpr const char* kDeclarationFile = "declaration";
inline constexpr const char* kNvramFile = "nvram";
inline constexpr const char* kTpmFile = "tpm";

// Identifies the backup that last read a segment, and is the segment's modification time in
// nanoseconds. Segments at the same position with equal stamps have equal content.
using Stamp = std::int64_t;
inline constexpr Stamp kZeroSegment = 0;  // the segment has no file

struct ManifestDisk {
  std::string target;              // such as "vda"
  std::uint64_t size = 0;          // bytes, as the guest sees the disk
  std::uint64_t segment_size = 0;  // bytes; the last segment may be shorter
  std::vector<Stamp> stamps;       // one for each segment
  std::vector<Digest> digests{};   // one for each segment, of its file; 0 if it has none

  // Precondition: index < stamps.size().
  [[nodiscard]] std::uint64_t segment_length(std::uint64_t index) const;
  // Returns the length of all segments that are not known to be zeros.
  [[nodiscard]] std::uint64_t data_bytes() const;
  friend bool operator==(const ManifestDisk&, const ManifestDisk&) = default;
};

struct Manifest {
  std::string point;
  std::string vm;  // UUID
  std::string vm_name;
  std::vector<ManifestDisk> disks;
  std::map<std::string, std::string> files;    // name to bytes
  ClusterTime time{};                          // when the backup began, as in ComparedPoint
  std::optional<DiskDifference> difference{};  // what the backup has found and repaired

  // Returns nullptr if the point does not contain the disk.
  [[nodiscard]] const ManifestDisk* find_disk(std::string_view target) const;
  friend bool operator==(const Manifest&, const Manifest&) = default;
};

// Returns 1 MiB for a disk of up to 256 GiB, and doubles that whenever the disk's size doubles.
[[nodiscard]] std::uint64_t segment_size_for(std::uint64_t disk_size);
// Precondition: segment_size > 0.
[[nodiscard]] std::uint64_t segment_count(std::uint64_t disk_size, std::uint64_t segment_size);

// Returns whether `text` may be a point id, a disk target or a key of Manifest::files: 1 to 128
// letters, digits, '.', '_' or '-', beginning with a letter or digit.
[[nodiscard]] bool is_safe_name(std::string_view text);

// The length of the result does not depend on the values of the digests.
[[nodiscard]] std::string encode_manifest(const Manifest& manifest);
// Accepts any input. Fails unless all names are safe, and stamps and digests cover each disk.
[[nodiscard]] Result<Manifest> decode_manifest(std::string_view text);

}  // namespace clusterd::mover

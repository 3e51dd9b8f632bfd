// Which disk is which (docs/design/devices.md#disk-ids). A target such as vdb and a source such as
// a path only show where a disk is now. Restore points, recovery points and exclusions name a disk
// by its id.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/model/config/device_signature.h"

namespace clusterd {

// Unique among the disks of one VM at all sites. Never 0.
using DiskId = StrongId<struct DiskIdTag>;

// Returns 16 lowercase hex digits.
[[nodiscard]] std::string to_string(DiskId id);
// Returns nullopt for any text that to_string() does not return for a valid id.
[[nodiscard]] std::optional<DiskId> parse_disk_id(std::string_view text);

// A disk that the guest can write.
struct KnownDisk {
  DiskId id;
  std::string source;  // as in DeviceSignature
  std::string target;  // in the current run if `attached`, and otherwise as last declared
  // The guest has it. After a stop, that is true of its last run or of its next start.
  bool attached = false;
  // A point that lacks it is incomplete. That includes a declared disk that the guest has ejected,
  // or that a recorded change omits or replaces, but no disk whose addition or removal is pending.
  bool expected = false;
  bool excluded = false;  // from backups
  // The VM has been without it, and no check has shown since that `source` is still the same file.
  bool was_removed = false;
  bool recovered = false;  // a restore or an activation has written it, so it counts as declared
  // It was missing from the point that this recovery site has activated. It stays `expected`,
  // although only the home site declares it, until the VM gets a new disk under its target.
  bool awaited = false;

  CLUSTERD_FIELDS(s.id, s.source, s.target, s.attached, s.expected, s.excluded, s.was_removed,
                  s.recovered, s.awaited);
  friend bool operator==(const KnownDisk&, const KnownDisk&) = default;
};

inline constexpr std::size_t kRememberedDisks = 8;  // of one VM, that it no longer has

// The disks of a VM's run and of its next start, and the last few that it had before. No two have
// the same id or the same source.
struct KnownDisks {
  std::vector<KnownDisk> disks{};
  Digest seed{};  // with its source, determines the id of a new disk

  CLUSTERD_FIELDS(s.disks, s.seed);
  friend bool operator==(const KnownDisks&, const KnownDisks&) = default;
};

// The ids that a restore or an activation has found in its point, by the source of the disk at this
// site that now has the content.
using DiskIdsBySource = std::map<std::string, DiskId>;

// ResourceResult::file, by the digest of a disk's source.
using DiskFiles = FlatMap<Digest, Digest>;

// Return nullptr if there is no such disk.
[[nodiscard]] const KnownDisk* find_disk(const KnownDisks& known, DiskId id);
[[nodiscard]] const KnownDisk* find_disk(const KnownDisks& known, const std::string& source);

// Returns an id for a new disk at `source` that no disk in `known` has.
[[nodiscard]] DiskId new_disk_id(const KnownDisks& known, const std::string& source);

// Returns whether `source` is in the backing chain of `disk`, as far as its XML names the chain.
[[nodiscard]] bool is_backed_by(const DeviceSignature& disk, const std::string& source);

// Returns the writable disks of a domain's `devices`, by target, with distinct ids. The domain may
// be ahead of `known`. An unknown source that has taken the place of an attached disk is that
// disk, to which the guest was switched, and any other one is a new disk. Such a source is excluded
// only if it is an overlay of an excluded disk. The engine records a run by the same function.
[[nodiscard]] std::map<std::string, KnownDisk> identify_disks(const KnownDisks& known,
                                                              const Signatures& devices);

// Returns the expected disks that are not among `present`, including excluded ones.
[[nodiscard]] std::vector<KnownDisk> missing_disks(const KnownDisks& known,
                                                   const std::map<std::string, KnownDisk>& present);

}  // namespace clusterd

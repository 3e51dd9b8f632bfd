// What the journal of one VM contains, as values. files/delta_log.h stores them.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/site/delta/delta.h"

namespace clusterd::site {

// What a point has besides its disks. A delta stores it only if it has changed.
struct PointFiles {
  PackedFirmware firmware{};
  std::string domain{};  // the XML that the guest ran with, which has passed check_point_domain()
  // standby_point_domain() when the point arrived, so that no later offer can change its meaning.
  std::string standby{};
  bool is_local = false;  // `domain` is this site's own, from before a switchover
  // In the files of a journal that has a key, this takes the place of `firmware`.
  std::string encrypted_firmware{};

  CLUSTERD_FIELDS(s.firmware, s.domain, s.standby, s.is_local, s.encrypted_firmware);
  friend bool operator==(const PointFiles&, const PointFiles&) = default;
};

// The content of a replica after a delta.
struct PointRecord {
  std::string name;
  std::optional<ClusterTime> time{};  // nullopt: this content is not a recovery point
  DiskSizes disks{};
  bool is_final = false;         // the VM was stopped for a switchover
  bool unchanged = false;        // the content equals that before the delta
  std::uint64_t files_size = 0;  // bytes of the delta's PointFiles; 0: it has none
  std::uint64_t length = 0;      // of the delta's parts, in bytes
  ReplicaCheck check{};          // from the sender; content that is no point keeps the previous one
  ClusterTime received{};        // by this site's clock; it has superseded the point before it
  std::uint64_t unpacked = 0;    // the bytes of memory that the changes of the delta need
  bool is_shared = false;        // `time` names an instant of the plan, whose content this is (V9)
  PointDisks layout{};  // as in DeltaManifest; empty if this content is not a recovery point

  CLUSTERD_FIELDS(s.name, s.time, s.disks, s.is_final, s.unchanged, s.files_size, s.length, s.check,
                  s.received, s.unpacked, s.is_shared, s.layout);
};

// A disk that belongs to the replica, and may therefore be overwritten.
struct DiskClaim {
  std::string location;
  std::string format;
  std::string definition{};  // domain XML with only this disk; opens it
  std::string source{};      // the location as DeviceSignature::source names it
  // A guest may have written it at this site, so it is neither removed nor used for another disk.
  bool is_precious = false;

  CLUSTERD_FIELDS(s.location, s.format, s.definition, s.source, s.is_precious);
  friend bool operator==(const DiskClaim& one, const DiskClaim& other) {
    return one.location == other.location && one.format == other.format;
  }
};

// The undo deltas that lead the disks back to ReplicaRecord::base, in their order.
struct Rewind {
  DiskSizes from;
  std::vector<DeltaFile> deltas;

  CLUSTERD_FIELDS(s.from, s.deltas);
};

// The DataKey of a journal, encrypted like the firmware state of the cluster (journal_key.h).
struct JournalKey {
  FirmwareKeyId sealed_with;
  Ciphertext content;
  bool covers_disks =
      false;  // it encrypts the parts of new deltas too, and not only firmware files

  CLUSTERD_FIELDS(s.sealed_with, s.content, s.covers_disks);
};

struct ReplicaRecord {
  std::uint64_t term = 0;  // with `since`, as in KeptVm
  ClusterTime since;
  std::map<std::string, DiskClaim> claims;  // as in DiskSizes
  std::uint64_t applied = 0;  // the number of the last delta that the disks certainly have
  std::uint64_t touched = 0;  // of the last one that they may have
  PointRecord base;           // the content after the delta `applied`
  PointFiles files;           // likewise
  bool awaits_seed = false;
  bool damaged = false;            // confirmed deltas were lost, and no point has arrived since
  bool activated = false;          // the disks belong to the VM now
  std::vector<DiskClaim> spare{};  // former disks and unfinished copies; no point needs them
  // Earlier points are gone. Each later delta up to `touched` has a durable undo delta.
  std::uint64_t oldest = 0;
  // Reverts an unfinished application, so that a delta that cannot be applied blocks no earlier
  // point. It is set if `touched` exceeds both `applied` and `oldest`.
  std::optional<Rewind> reversal{};
  std::optional<Rewind> rewind{};   // must be completed before anything else uses the disks
  std::optional<JournalKey> key{};  // may be removed only together with all points

  CLUSTERD_FIELDS(s.term, s.since, s.claims, s.applied, s.touched, s.base, s.files, s.awaits_seed,
                  s.damaged, s.activated, s.spare, s.oldest, s.reversal, s.rewind, s.key);
};

struct JournalContent {
  ReplicaRecord record;
  std::deque<PointRecord> deltas;  // from the number `record.applied + 1`
  // The points just before `record.applied`. Their `length` and `files_size` are those of the
  // undo delta that leads to them.
  std::deque<PointRecord> history{};

  // Returns the number of the oldest point. It exceeds `record.oldest` if an undo delta is damaged.
  [[nodiscard]] std::uint64_t first() const {
    return std::max<std::uint64_t>(record.oldest, record.applied - history.size());
  }
  [[nodiscard]] std::uint64_t last() const { return record.applied + deltas.size(); }
  // Precondition: `number` is from first() or `record.applied` to last().
  [[nodiscard]] const PointRecord& at(std::uint64_t number) const {
    if (number < record.applied) return history.at(history.size() - (record.applied - number));
    return number == record.applied ? record.base : deltas.at(number - record.applied - 1);
  }
  [[nodiscard]] const PointRecord& newest() const { return at(last()); }
  // Returns the number of the newest recovery point that is not later than `time`, if there is one.
  // The point of a shared instant takes precedence for its exact time.
  [[nodiscard]] std::optional<std::uint64_t> select(std::optional<ClusterTime> time) const;
  [[nodiscard]] std::optional<ClusterTime> oldest_time() const;
  // Returns the number of the newest recovery point without a missing disk, if there is one.
  [[nodiscard]] std::optional<std::uint64_t> newest_complete() const;
  // Returns the times of the newest `limit` points of shared instants.
  [[nodiscard]] std::set<ClusterTime> instants(std::size_t limit) const;
};

// Returns whether the disk has content in the journal's base or at one of its points.
[[nodiscard]] bool has_content(const JournalContent& content, const std::string& id);
// Returns whether the disk has content, or is missing from the newest point. Its replica then has
// the last content that has arrived, even after all points with the disk have expired (V11).
[[nodiscard]] bool needs_replica(const JournalContent& content, const std::string& id);
// Returns the claim on the location of `disk`, for any id and in any format, or null.
[[nodiscard]] const DiskClaim* find_claim(const ReplicaRecord& record, const DiskClaim& disk);
// Returns whether `disk` is the replica of `id`, in the same location and format.
[[nodiscard]] bool is_claimed_as(const ReplicaRecord& record, const std::string& id,
                                 const DiskClaim& disk);

}  // namespace clusterd::site

// The journal of one VM, in the directory JOURNAL_DIR/UUID. Every call can block on its storage.
//
//   replica             the ReplicaRecord
//   deltas/NUMBER       a redo delta: its parts, and then its PointRecord and its firmware files
//   deltas/NUMBER.undo  likewise, but it leads from the point NUMBER to the one before it
//   deltas/upload       the delta that is being received
//   upload              how much of that delta is durable
//
// The replica disks have the point ReplicaRecord::applied. Redo deltas give the later points, and
// undo deltas the earlier ones. A redo delta appears under its name only when it is complete and
// durable (D2). An undo delta counts only when the record covers it.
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
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/file.h"
#include "resource-agents/site/delta/delta.h"

namespace clusterd::site {

// The content of a replica after a delta.
struct PointRecord {
  std::string name;
  std::optional<ClusterTime> time{};  // nullopt: this content is not a recovery point
  DiskSizes disks{};
  bool is_final = false;       // the VM was stopped for a switchover
  bool unchanged = false;      // the content equals that before the delta
  bool has_firmware = false;   // the delta has firmware files
  std::uint64_t length = 0;    // of the delta's parts, in bytes
  ReplicaCheck check{};        // from the sender; content that is no point keeps the previous one
  ClusterTime received{};      // by this site's clock; it has superseded the point before it
  std::uint64_t unpacked = 0;  // the bytes of memory that the changes of the delta need
  bool is_shared = false;      // `time` names an instant of the plan, whose content this is (V9)

  CLUSTERD_FIELDS(s.name, s.time, s.disks, s.is_final, s.unchanged, s.has_firmware, s.length,
                  s.check, s.received, s.unpacked, s.is_shared);
};

// A disk that belongs to the replica, and may therefore be overwritten.
struct DiskClaim {
  std::string location;
  std::string format;
  std::string definition{};  // domain XML with only this disk; opens it when it is not declared

  CLUSTERD_FIELDS(s.location, s.format, s.definition);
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

struct ReplicaRecord {
  std::uint64_t term = 0;  // with `since`, as in KeptVm
  ClusterTime since;
  std::map<std::string, DiskClaim> claims;  // by target
  std::uint64_t applied = 0;  // the number of the last delta that the disks certainly have
  std::uint64_t touched = 0;  // of the last one that they may have
  PointRecord base;           // the content after the delta `applied`
  PackedFirmware firmware;    // likewise
  bool awaits_seed = false;
  bool damaged = false;              // confirmed deltas were lost, and no point has arrived since
  bool activated = false;            // the disks belong to the VM now
  std::set<std::string> outdated{};  // targets that have missed a delta while not declared
  std::vector<DiskClaim> spare{};    // former disks and unfinished copies; no point needs them
  // Earlier points are gone. Each later delta up to `touched` has a durable undo delta.
  std::uint64_t oldest = 0;
  // Reverts an unfinished application, so that a delta that cannot be applied blocks no earlier
  // point. It is set if `touched` exceeds both `applied` and `oldest`.
  std::optional<Rewind> reversal{};
  std::optional<Rewind> rewind{};  // must be completed before anything else uses the disks

  CLUSTERD_FIELDS(s.term, s.since, s.claims, s.applied, s.touched, s.base, s.firmware,
                  s.awaits_seed, s.damaged, s.activated, s.outdated, s.spare, s.oldest, s.reversal,
                  s.rewind);
};

struct JournalContent {
  ReplicaRecord record;
  std::deque<PointRecord> deltas;  // from the number `record.applied + 1`
  // The points just before `record.applied`. Their `length` and `has_firmware` are those of the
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
  // Returns the times of the newest `limit` points of shared instants.
  [[nodiscard]] std::set<ClusterTime> instants(std::size_t limit) const;
};

struct StoredJournal {
  std::optional<JournalContent> content;  // nullopt: the VM has no journal
  bool cut = false;                       // a delta is missing or damaged; `content` ends before it
};

// A delta of which some parts have arrived.
struct Upload {
  DeltaManifest manifest;
  std::uint32_t next_part = 0;
  std::string resume;
  DiskSizes base_disks;

  CLUSTERD_FIELDS(s.manifest, s.next_part, s.resume, s.base_disks);
};

struct FreeSpace {
  std::uint64_t available = 0;  // bytes
  std::uint64_t total = 0;
};

// Returns the name of the undo delta that leads from the point `number` to the one before it.
[[nodiscard]] std::string undo_name(std::uint64_t number);
[[nodiscard]] std::string journal_path(const std::string& journal_dir, const VmId& vm);
// Changes nothing. Fails on an I/O error, or if the ReplicaRecord is damaged. A reader that runs
// beside the writer can see `cut` by mistake.
[[nodiscard]] Result<StoredJournal> read_journal(const std::string& path);

// The only writer of a journal. After a failure, the journal must be opened again.
class DeltaLog {
 public:
  // Creates the directories, and removes what an interrupted writer has left, except for the
  // durable parts of an upload. Fails if another user could replace the directories.
  [[nodiscard]] static Result<DeltaLog> open(const std::string& path);

  [[nodiscard]] bool is_new() const { return is_new_; }  // no record has been saved yet
  [[nodiscard]] const JournalContent& content() const { return content_; }
  [[nodiscard]] std::string delta_directory() const { return path_ + "/deltas"; }
  // These count the bytes that the files occupy.
  [[nodiscard]] std::uint64_t delta_space() const { return delta_space_; }
  [[nodiscard]] std::uint64_t upload_space() const { return upload_length_; }

  [[nodiscard]] Result<FreeSpace> free_space() const;  // of the journal's file system
  // Returns the upload that open() has found, which append() continues.
  [[nodiscard]] const std::optional<Upload>& found_upload() const { return found_upload_; }

  // Replaces the record durably, and removes the redo deltas up to `record.applied`.
  // Precondition: `record.applied` does not decrease.
  [[nodiscard]] Status save(ReplicaRecord record);
  // Removes the undo deltas of the points that are gone. A failover does not wait for this.
  [[nodiscard]] Status remove_expired();

  // Creates an empty undo delta for each delta after `record.touched`, up to `last`.
  [[nodiscard]] Result<std::vector<Descriptor>> create_undo(std::uint64_t last);
  // Completes those files, which now have their parts, and makes them durable. Returns the
  // ReplicaRecord::reversal of their deltas.
  [[nodiscard]] Result<Rewind> seal_undo(const std::vector<Descriptor>& files);
  // Removes the files of create_undo().
  [[nodiscard]] Status discard_undo(std::uint64_t last);

  // Makes the earlier point `number` the newest one, and records that the disks do not have it yet.
  // Precondition: `record.touched` equals `record.applied`.
  [[nodiscard]] Status begin_rewind(std::uint64_t number, Rewind rewind);
  [[nodiscard]] Status end_rewind();
  // Removes the damaged delta `number` and all later ones.
  [[nodiscard]] Status cut(std::uint64_t number);
  // Returns the firmware files at the point `number`.
  [[nodiscard]] Result<PackedFirmware> firmware_at(std::uint64_t number) const;

  [[nodiscard]] Status append(const DeltaPart& part);
  // Makes the appended parts durable, so that a later writer continues `upload`.
  [[nodiscard]] Status keep_upload(const Upload& upload);
  // Makes the appended parts a delta, and sets the members of `point` that describe them. A delta
  // that changes nothing replaces a previous one of that kind, so an idle VM costs no space.
  [[nodiscard]] Status commit(PointRecord point, PackedFirmware firmware);
  [[nodiscard]] Status discard_upload();

 private:
  explicit DeltaLog(std::string path) : path_(std::move(path)) {}
  [[nodiscard]] Status open_upload();
  [[nodiscard]] Status resume_upload();
  [[nodiscard]] Status remove_upload_note();
  [[nodiscard]] Status write_record(const ReplicaRecord& record);
  [[nodiscard]] Status remove_stale_files();
  void count_space();

  std::string path_;
  JournalContent content_;
  bool is_new_ = false;
  PackedFirmware firmware_;  // at the newest point
  std::uint64_t delta_space_ = 0;
  File upload_;
  std::uint64_t upload_length_ = 0;
  std::uint64_t upload_unpacked_ = 0;
  std::optional<Upload> found_upload_;
  bool has_upload_note_ = true;  // it may exist
  std::uint64_t removed_ = 0;    // no undo delta up to this number exists
};

}  // namespace clusterd::site

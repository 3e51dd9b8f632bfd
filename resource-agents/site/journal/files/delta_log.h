// The journal of one VM, in the directory JOURNAL_DIR/UUID. Every call can block on its storage.
//
//   replica          the ReplicaRecord
//   deltas/NUMBER    a delta: its parts, and then its PointRecord and its firmware files
//   deltas/upload    the delta that is being received
//
// The journal is a redo log. The replica disks with the deltas after ReplicaRecord::applied give
// the recovery points. A file appears under its name only when it is complete and durable (D2).
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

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
  bool is_final = false;      // the VM was stopped for a switchover
  bool unchanged = false;     // the content equals that before the delta
  bool has_firmware = false;  // the delta has firmware files
  std::uint64_t length = 0;   // of the delta's parts, in bytes
  ReplicaCheck check{};       // from the sender; content that is no point keeps the previous one

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.time, s.disks, s.is_final, s.unchanged, s.has_firmware, s.length, s.check);
  }
};

// A disk that belongs to the replica, and may therefore be overwritten.
struct DiskClaim {
  std::string location;
  std::string format;
  std::string definition{};  // domain XML with only this disk; opens it when it is not declared

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.location, s.format, s.definition);
  }
  friend bool operator==(const DiskClaim& one, const DiskClaim& other) {
    return one.location == other.location && one.format == other.format;
  }
};

struct ReplicaRecord {
  std::uint64_t term = 0;  // with `since`, as in KeptVm
  ClusterTime since;
  std::map<std::string, DiskClaim> claims;  // by target
  std::uint64_t applied = 0;  // the number of the last delta that the disks certainly have
  std::uint64_t touched = 0;  // of the last one that they may have; earlier points are gone
  PointRecord base;           // the content after the delta `applied`
  PackedFirmware firmware;    // likewise
  bool awaits_seed = false;
  bool damaged = false;              // confirmed deltas were lost, and no point has arrived since
  bool activated = false;            // the disks belong to the VM now
  std::set<std::string> outdated{};  // targets that have missed a delta while not declared
  std::vector<DiskClaim> spare{};    // former disks and unfinished copies; no point needs them

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.term, s.since, s.claims, s.applied, s.touched, s.base, s.firmware, s.awaits_seed, s.damaged,
      s.activated, s.outdated, s.spare);
  }
};

struct JournalContent {
  ReplicaRecord record;
  std::deque<PointRecord> deltas;  // from the number `record.applied + 1`

  [[nodiscard]] std::uint64_t last() const { return record.applied + deltas.size(); }
  // Precondition: `number` is from `record.applied` to last().
  [[nodiscard]] const PointRecord& at(std::uint64_t number) const {
    return number == record.applied ? record.base : deltas.at(number - record.applied - 1);
  }
  [[nodiscard]] const PointRecord& newest() const { return at(last()); }
  // Returns the number of the newest recovery point that is not later than `time`, if there is one.
  [[nodiscard]] std::optional<std::uint64_t> select(std::optional<ClusterTime> time) const;
  [[nodiscard]] std::optional<ClusterTime> oldest_time() const;
};

struct StoredJournal {
  std::optional<JournalContent> content;  // nullopt: the VM has no journal
  bool cut = false;                       // a delta is missing or damaged; `content` ends before it
};

[[nodiscard]] std::string journal_path(const std::string& journal_dir, const VmId& vm);
// Changes nothing. Fails on an I/O error, or if the ReplicaRecord is damaged. A reader that runs
// beside the writer can see `cut` by mistake.
[[nodiscard]] Result<StoredJournal> read_journal(const std::string& path);

// The only writer of a journal. After a failure, the journal must be opened again.
class DeltaLog {
 public:
  // Creates the directories, and removes what an interrupted writer has left. Fails if another user
  // could replace them.
  [[nodiscard]] static Result<DeltaLog> open(const std::string& path);

  [[nodiscard]] bool is_new() const { return is_new_; }  // no record has been saved yet
  [[nodiscard]] const JournalContent& content() const { return content_; }
  [[nodiscard]] std::string delta_directory() const { return path_ + "/deltas"; }
  // These count the bytes that the files occupy.
  [[nodiscard]] std::uint64_t delta_space() const { return delta_space_; }
  [[nodiscard]] std::uint64_t upload_space() const { return upload_length_; }

  // Replaces the record durably, and removes the deltas up to `record.applied`.
  [[nodiscard]] Status save(ReplicaRecord record);
  // Removes the damaged delta `number` and all later ones.
  [[nodiscard]] Status cut(std::uint64_t number);
  // Returns the firmware files at the point `number`.
  [[nodiscard]] Result<PackedFirmware> firmware_at(std::uint64_t number) const;

  [[nodiscard]] Status append(const DeltaPart& part);
  // Makes the appended parts a delta. Sets `unchanged`, `has_firmware` and `length`. A delta that
  // changes nothing replaces a previous one of that kind, so an idle VM does not fill the journal.
  [[nodiscard]] Status commit(PointRecord point, PackedFirmware firmware);
  [[nodiscard]] Status discard_upload();

 private:
  explicit DeltaLog(std::string path) : path_(std::move(path)) {}
  [[nodiscard]] Status open_upload();
  [[nodiscard]] Status remove_stale_files();

  std::string path_;
  JournalContent content_;
  bool is_new_ = false;
  PackedFirmware firmware_;  // at the newest point
  std::uint64_t delta_space_ = 0;
  File upload_;
  std::uint64_t upload_length_ = 0;
};

}  // namespace clusterd::site

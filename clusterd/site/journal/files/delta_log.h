// The journal of one VM, in the directory JOURNAL_DIR/UUID. Every call can block on its storage.
//
//   replica             the ReplicaRecord
//   deltas/NUMBER       a redo delta: its parts, and then its PointRecord and its PointFiles
//   deltas/NUMBER.undo  likewise, but it leads from the point NUMBER to the one before it
//   deltas/upload       the delta that is being received
//   upload              how much of that delta is durable
//
// The replica disks have the point ReplicaRecord::applied. Redo deltas give the later points, and
// undo deltas the earlier ones. A redo delta appears under its name only when it is complete and
// durable (D2). An undo delta counts only when the record covers it.
//
// A journal with a key encrypts the firmware files and possibly the parts that it writes. The
// records stay in the clear, so that points can be listed and disks reused without the key.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/file.h"
#include "clusterd/site/delta/data_cipher.h"
#include "clusterd/site/delta/delta.h"
#include "clusterd/site/journal/rules/journal_content.h"

namespace clusterd::site {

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

  // A journal whose record has a key needs it before its deltas or its PointFiles are used, and
  // before a new key is saved. Fails if the files of the newest point cannot be decrypted.
  [[nodiscard]] Status unlock(DataKey key);
  [[nodiscard]] const std::optional<DataKey>& key() const { return key_; }
  // Returns the key if it covers the parts of deltas.
  [[nodiscard]] std::optional<DataKey> part_key() const;

  // Replaces the record durably, and removes the redo deltas up to `record.applied`.
  // Precondition: `record.applied` does not decrease.
  [[nodiscard]] Status save(ReplicaRecord record);
  // Fails unless the record can be written, and each redo delta still has its file.
  [[nodiscard]] Status probe();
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
  // Returns the files of the point `number`.
  [[nodiscard]] Result<PointFiles> files_at(std::uint64_t number) const;
  [[nodiscard]] const PointFiles& newest_files() const { return files_; }

  [[nodiscard]] Status append(const DeltaPart& part);
  // Makes the appended parts durable, so that a later writer continues `upload`.
  [[nodiscard]] Status keep_upload(const Upload& upload);
  // Returns whether keep_upload() was not called for this upload in the last second. It waits
  // for three syncs, and a crash without it only makes the sender repeat the later parts.
  [[nodiscard]] bool is_upload_due() const;
  // Makes the appended parts a delta, and sets the members of `point` that describe them. A delta
  // that changes nothing replaces a previous one of that kind, so an idle VM costs no space.
  [[nodiscard]] Status commit(PointRecord point, PointFiles files);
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
  std::optional<DataKey> key_;
  PointFiles files_;  // at the newest point
  std::uint64_t delta_space_ = 0;
  File upload_;
  std::uint64_t upload_length_ = 0;
  std::uint64_t upload_unpacked_ = 0;
  std::chrono::steady_clock::time_point upload_kept_;
  std::optional<Upload> found_upload_;
  bool has_upload_note_ = true;  // it may exist
  std::uint64_t removed_ = 0;    // no undo delta up to this number exists
};

}  // namespace clusterd::site

// The journal of a VmReplica, which its serving threads share with its thread for the disks.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>

#include "clusterd/model/data/replication.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/journal/delta_range.h"
#include "clusterd/site/journal/files/delta_log.h"

namespace clusterd::site {

// Returns whether the cluster state has a recovery point of the VM that is in another journal.
[[nodiscard]] bool is_journal_missing(const DeltaLog& log, const KeptVm& vm);
// Returns a name for content that is not a point of the sender.
[[nodiscard]] std::string new_base_name(const DeltaLog& log);

// The disks of a delta that is about to begin, with what determines their places.
struct Admission {
  DiskSizes sizes;
  PointDisks layout;
  PointFiles files;
};

// A journal with everything that becomes invalid with it. Not thread-safe.
struct OpenJournal {
  // What VmReplica::serve() needs from the thread for the disks.
  struct Needs {
    std::optional<Admission> disks;
    DiskSizes admitted;  // the last `disks` that were provided
    std::optional<QueryHashes> hashes;
    std::optional<HashPage> hashed;  // the reply to `hashes`, at the newest point
    std::string hashed_base;         // the ReplicaStatus::base for which `hashed` is valid
  };

  std::optional<DeltaLog> log;
  std::uint64_t prepared = 0;  // the definition of the VM for which it is usable; 0: none
  bool has_failed = false;     // it must be opened again
  bool lacks_disk = false;     // its recovery points are useless
  std::optional<Upload> upload;
  Needs needs;
  std::string rejection;  // of a part since the last point, or the loss of points

  // Passes on the result of a change of the journal, which is opened again after a failure.
  [[nodiscard]] Status stored(Status result);
  [[nodiscard]] Status discard_upload();
  void close();
};

// The access of the thread for the disks. Each call holds the mutex only while it runs, so that
// deltas keep arriving during the work on the disks. Changes are durable, and fail on I/O errors.
class SharedJournal {
 public:
  SharedJournal(std::mutex& mutex, OpenJournal& journal) : mutex_(mutex), journal_(journal) {}

  void close() const;
  void open(DeltaLog log) const;
  [[nodiscard]] std::uint64_t prepared() const;  // as in OpenJournal

  // The remaining functions require an open journal.
  template <class Read>
  [[nodiscard]] auto read(const Read& function) const {
    const std::lock_guard lock(mutex_);
    return function(static_cast<const DeltaLog&>(*journal_.log));
  }
  [[nodiscard]] JournalContent content() const;
  [[nodiscard]] ReplicaRecord record() const;
  [[nodiscard]] bool has_content(const std::string& id) const;
  [[nodiscard]] bool needs_replica(const std::string& id) const;
  [[nodiscard]] DeltaRange range_up_to(std::uint64_t number) const;

  [[nodiscard]] Status change(const std::function<Status(DeltaLog&)>& function) const;
  [[nodiscard]] Status change_record(const std::function<void(ReplicaRecord&)>& function) const;
  // Forgets what was provided for the sender, and discards the unfinished delta if `is_invalid`
  // returns true for its disks, or is empty.
  [[nodiscard]] Status discard_upload(
      const std::function<bool(const DiskSizes&)>& is_invalid = {}) const;
  // Accepts no delta until the journal has been prepared again.
  void suspend() const;
  // Removes the damaged delta `number` and the later ones.
  [[nodiscard]] Status cut(std::uint64_t number) const;
  // Shows `message` as the error of the replica until the next point arrives.
  void report_loss(std::string message) const;
  // Records whether the disks of the recovery points exist, and passes the result on.
  [[nodiscard]] Status note_disks(Status present) const;

 private:
  std::mutex& mutex_;
  OpenJournal& journal_;
};

}  // namespace clusterd::site

// FileStore: implements the Store port with three files in its own directory: `snapshot`, the
// `log-GENERATION` that continues it, and the marker `initialised`. format.h defines the formats.
//
// The log's header holds the acknowledged position: the offset up to which the log is known to be
// synced. Invalid data after it is a torn tail and is truncated: no other node relies on it, and a
// power failure may leave its pages in any order. Invalid data before it means that the state is
// lost, and the node rejoins with an empty one (R11).
//
// Recording the position must not double the cost of a sync. It is written to the log's header
// after a sync, and becomes durable with the next one. If none follows soon, a background sync does
// it. The position can therefore lag, but it is never ahead, which would turn a harmless torn tail
// into a lost state. The cost is that a disk which loses acknowledged data within this short time
// is not detected.
//
// The position is not stored as a log record, which would be lost together with the tail that it
// describes, nor in a second file, which would need a second flush before every reply.
#pragma once

#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/store/format.h"
#include "clusterd/os/file.h"
#include "clusterd/os/space_reserve.h"
#include "clusterd/ports/sink.h"
#include "clusterd/ports/store.h"

namespace clusterd::store {

struct FileStoreOptions {
  SyncFunction sync_data = [](int fd) { return ::fdatasync(fd); };
  Duration position_delay{50};  // the idle time after which the acknowledged position is synced
  // Runs before each write of records or of a snapshot, on the thread that writes. It makes durable
  // what must precede them on the disk. Its failure is a failure of the store.
  std::function<Status()> before_write = ok_status;
  std::optional<SpaceReserve> reserve;  // on the same file system, for the time when that is full
};

class FileStore final : public Store {
 public:
  // The most bytes that append() buffers until the next sync. Beyond that the store fails
  // permanently, because the disk is too slow.
  static constexpr std::size_t kMaxPending = 128 * 1024 * 1024;

  // `sink` outlives the store. load() must be called first, and never after a write.
  FileStore(std::string folder, Sink<StoreEvent>& sink, FileStoreOptions options = {});
  // Completes the syncs that have been requested.
  ~FileStore() override;
  FileStore(const FileStore&) = delete;
  FileStore& operator=(const FileStore&) = delete;

  [[nodiscard]] Result<StoredState> load() override;
  // Only buffers the record until the next sync, so that a hung disk cannot block the main loop.
  [[nodiscard]] Status append(std::string_view record) override;
  // Requests that arrive while the disk is busy are combined, and get one StoreSynced with the
  // highest index. After one failure, every later sync fails.
  void sync(LogIndex upto) override;
  // Later syncs wait until the new snapshot is on the disk.
  [[nodiscard]] Status compact(std::string snapshot,
                               const std::vector<std::string>& records) override;
  // These three block on the disk.
  [[nodiscard]] Status try_write(std::size_t bytes) override;
  [[nodiscard]] Status install(std::string_view snapshot, std::optional<LogIndex> upto) override;
  [[nodiscard]] Status move_aside(std::string_view state) override;

  // Returns the size of the last snapshot that was read or written. Any thread may call it.
  [[nodiscard]] std::uint64_t snapshot_bytes() const { return snapshot_bytes_; }

 private:
  struct Folder {
    bool marker = false;
    StoreGeneration newest;  // the highest among the logs and the snapshot
    std::vector<std::string> logs;
  };
  struct Batch {
    std::optional<LogIndex> upto;         // the sync to answer
    std::optional<std::string> snapshot;  // if set, `bytes` begin a new log that continues it
    std::string bytes;
    LogEnd end;  // the end of the log after these bytes
    StoreGeneration generation;
  };

  [[nodiscard]] Status make_folder() const;
  [[nodiscard]] Result<Folder> scan_folder() const;
  [[nodiscard]] StoredState load_initialised(Folder& folder);
  [[nodiscard]] StoredState load_unmarked(Folder& folder);
  // `bytes` is the whole file from which `log` was parsed.
  [[nodiscard]] Status open_log(StoreGeneration generation, const LogFile& log,
                                std::string_view bytes);
  // The new log consists of `frames`, which end at `end`.
  [[nodiscard]] Status install_files(std::string_view snapshot, StoreGeneration generation,
                                     std::string_view frames, const LogEnd& end);
  // Like write_file(), but draws on the reserve. These three require io_.
  [[nodiscard]] Status write_reserved(const std::string& file, std::string_view bytes);
  void allocate_log(std::uint64_t bytes);
  void restore_reserve();
  void remove_stale_files(const Folder& folder, const std::string& keep) const;
  [[nodiscard]] std::string path(const std::string& name) const { return folder_ + "/" + name; }

  void run();
  void run_batch(Batch batch);
  [[nodiscard]] Status write_and_sync(const Batch& batch);
  void sync_position();
  void fail(const std::string& problem);

  const std::string folder_;
  Sink<StoreEvent>& sink_;
  const FileStoreOptions options_;
  std::atomic<std::uint64_t> snapshot_bytes_ = 0;

  // Guards the next seven fields, and is held while files are written or synced. It must be locked
  // before mutex_.
  std::mutex io_;
  File log_;
  StoreGeneration open_;         // of log_; behind generation_ while a compaction is waiting
  std::uint64_t written_ = 0;    // the size of the log
  std::uint64_t durable_ = 0;    // how much of that is synced
  std::uint64_t turn_ = 0;       // numbers the writes of the acknowledged position
  std::uint64_t allocated_ = 0;  // up to this offset, appending to the log needs no free space
  std::size_t borrowed_ = 0;     // slices that were taken from the reserve

  std::mutex mutex_;  // guards the remaining fields
  std::condition_variable changed_;
  StoreGeneration generation_;  // 0 if there is no log to append to
  StoreGeneration newest_;      // no file in the directory has a higher generation
  LogEnd end_;                  // including pending_
  std::string pending_;
  std::optional<std::string> compacted_;  // the snapshot that the worker has yet to write
  std::optional<LogIndex> requested_;     // the sync that the worker has yet to start
  std::optional<LogIndex> unanswered_;    // the newest sync that has no reply yet
  std::optional<Error> failure_;
  bool position_late_ = false;  // the position is written but not synced
  bool stopping_ = false;
  std::thread worker_;
};

}  // namespace clusterd::store

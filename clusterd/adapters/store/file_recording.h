// FileRecording: implements the Recording port, which saves the daemon's inputs for replay in the
// simulator. It keeps about eight segments (00000001.rec and so on) within a size limit. The limit
// rises to six times the largest checkpoint or event, so that a large cluster is recorded too.
//
// A worker thread writes them, so a hung disk never blocks the main loop. Up to half the limit is
// buffered in memory. Nothing is synced: a power failure loses the latest events, most of which the
// other nodes have also recorded. An error of the disk stops the recording until resume().
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/os/file.h"
#include "clusterd/ports/recording.h"

namespace clusterd::store {

struct FileRecordingOptions {
  std::uint64_t limit = 64 * 1024 * 1024;            // bytes of all segments together
  std::function<void(const std::string& line)> log;  // of each stop and resumption, on any thread
};

class FileRecording final : public Recording {
 public:
  static constexpr std::uint64_t kSegments = 8;

  // The worker creates the directory (mode 0700) if necessary. Its parent must exist.
  FileRecording(std::string folder, FileRecordingOptions options);
  // Writes the pending data, and blocks on the disk.
  ~FileRecording() override;
  FileRecording(const FileRecording&) = delete;
  FileRecording& operator=(const FileRecording&) = delete;

  [[nodiscard]] State state() const override;
  void begin(std::string bytes) override;
  void append(std::string_view bytes) override;
  void stop(const std::string& why) override;

  // Stops the recording until resume().
  void pause(const std::string& why);
  // Continues with a new segment after pause(), or a minute after an error of the disk, but not
  // after stop(). Main loop only, and not during a step of the controller.
  void resume();

  // Makes a crash of this process wait up to 0.2 s for the pending data, which includes the event
  // that caused the crash. Applies to one object per process, until it is destroyed.
  void flush_on_crash();

 private:
  struct Chunk {
    bool begins = false;
    std::string bytes;
  };

  void add(Chunk chunk);
  void fail(const std::string& why);
  void run();
  [[nodiscard]] Status write(const Chunk& chunk);
  [[nodiscard]] Status scan_folder();
  [[nodiscard]] Status make_room(std::uint64_t bytes);
  [[nodiscard]] std::string path(std::uint64_t number) const;

  const std::string folder_;
  const FileRecordingOptions options_;
  std::uint64_t in_segment_ = 0;  // bytes appended to the current segment; main loop only
  std::uint64_t segment_events_ = options_.limit / kSegments;  // when it is full; main loop only
  std::atomic<std::uint64_t> capacity_{options_.limit};        // only the main loop raises it

  // Only the worker uses the next four fields.
  bool scanned_ = false;
  std::map<std::uint64_t, std::uint64_t> sizes_;  // the size of each segment, by number
  std::uint64_t total_ = 0;
  File file_;

  bool ended_ = false;  // by stop(); main loop only
  std::atomic<bool> stopped_{false};
  std::atomic<std::chrono::steady_clock::time_point> retry_at_{};
  std::atomic<bool> idle_{true};  // no data is waiting to be written
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Chunk> pending_;      // guarded by mutex_
  std::size_t pending_bytes_ = 0;  // guarded by mutex_
  bool stopping_ = false;          // guarded by mutex_
  std::thread worker_;
};

}  // namespace clusterd::store

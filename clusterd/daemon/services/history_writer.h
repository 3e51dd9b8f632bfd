// HistoryWriter: copies older history events to the archive on disk, without blocking the main
// loop. The replicated state keeps an event long after it is due, so a pause or a failed write
// loses none unless thousands of further events occur meanwhile.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/os/worker.h"
#include "clusterd/ports/archive.h"
#include "clusterd/runtime/history_archiver.h"

namespace clusterd::node_daemon {

// All functions except archive() are for the main loop only.
class HistoryWriter {
 public:
  // Opens or creates `file`. `warn` receives failures, on the main loop.
  HistoryWriter(Loop& loop, const std::string& file, std::function<void(const std::string&)> warn);

  // Starts writing the events that are due. A failure pauses the writer.
  void update(const ClusterState& state);
  void pause() { paused_ = true; }
  // Continues with the first event that is not archived, and opens the file if that has failed.
  void resume();
  // Returns the archive. Its calls fail while the file is not open.
  [[nodiscard]] std::shared_ptr<Archive> archive() const;

 private:
  class LateArchive;

  void on_opened(const Result<std::uint64_t>& last);
  void fail(const Error& error);

  const std::function<void(const std::string&)> warn_;
  const std::shared_ptr<LateArchive> archive_;
  std::optional<HistoryArchiver> archiver_;  // empty until the file is open
  bool paused_ = false;
  bool opening_ = false;
  std::uint64_t attempt_ = 0;  // counts the failed writes, each of which voids the later batches
  std::string problem_;        // the last one that was logged
  Worker disk_;
};

}  // namespace clusterd::node_daemon

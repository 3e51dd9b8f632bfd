// HistoryWriter: copies older history events to the archive on disk, without blocking the main
// loop. If the archive cannot be opened, only the events in the replicated state are available.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/os/worker.h"
#include "clusterd/ports/archive.h"
#include "clusterd/runtime/history_archiver.h"

namespace clusterd::node_daemon {

class HistoryWriter {
 public:
  // Opens or creates `file`. `warn` receives failures, on the main loop.
  HistoryWriter(Loop& loop, const std::string& file, std::function<void(const std::string&)> warn);

  // Starts writing the events that are due. Main loop only.
  void update(const ClusterState& state);
  // Returns the archive, or null if it could not be opened. Any thread may call it.
  [[nodiscard]] std::shared_ptr<Archive> archive() const { return archive_; }

 private:
  const std::function<void(const std::string&)> warn_;
  std::shared_ptr<Archive> archive_;
  std::optional<HistoryArchiver> archiver_;
  Worker disk_;
};

}  // namespace clusterd::node_daemon

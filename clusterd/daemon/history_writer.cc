#include "clusterd/daemon/history_writer.h"

#include <utility>

#include "clusterd/adapters/history/history_file.h"

namespace clusterd::node_daemon {

HistoryWriter::HistoryWriter(Loop& loop, const std::string& file,
                             std::function<void(const std::string&)> warn)
    : warn_(std::move(warn)), disk_(loop) {
  auto opened = history::HistoryFile::open(file);
  if (!opened) {
    warn_("Older history events will not be archived: " + opened.error().message);
    return;
  }
  archiver_.emplace(opened.value()->last());
  archive_ = std::move(opened).value();
}

void HistoryWriter::update(const ClusterState& state) {
  if (!archive_) return;
  auto lines = archiver_->next_batch(state);
  if (lines.empty()) return;
  disk_.submit([this, archive = archive_, lines = std::move(lines)] {
    return [this, stored = archive->store(lines)] {
      if (!stored) warn_("Some history events were not archived: " + stored.error().message);
    };
  });
}

}  // namespace clusterd::node_daemon

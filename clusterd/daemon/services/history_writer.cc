#include "clusterd/daemon/services/history_writer.h"

#include <mutex>
#include <utility>

#include "clusterd/adapters/history/history_file.h"

namespace clusterd::node_daemon {

// An archive whose file may be opened long after its users have received it.
class HistoryWriter::LateArchive final : public Archive {
 public:
  explicit LateArchive(std::string path) : path_(std::move(path)) {}

  // Returns the sequence number of the newest archived event.
  [[nodiscard]] Result<std::uint64_t> open() {
    auto opened = history::HistoryFile::open(path_);
    const std::lock_guard<std::mutex> lock(mutex_);
    if (!opened) {
      file_ = opened.error();
      return opened.error();
    }
    file_ = std::shared_ptr<history::HistoryFile>(std::move(opened).value());
    return file_.value()->last();
  }

  [[nodiscard]] Status store(const std::vector<HistoryLine>& lines) override {
    const auto opened = file();
    return opened ? opened.value()->store(lines) : opened.error();
  }

  [[nodiscard]] Result<std::vector<HistoryLine>> find(const GetHistory& wanted,
                                                      std::uint64_t end) override {
    const auto opened = file();
    return opened ? opened.value()->find(wanted, end) : opened.error();
  }

 private:
  using Opened = Result<std::shared_ptr<history::HistoryFile>>;

  [[nodiscard]] Opened file() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return file_;
  }

  const std::string path_;
  std::mutex mutex_;  // guards file_
  Opened file_ = Error{"the file is not open"};
};

HistoryWriter::HistoryWriter(Loop& loop, const std::string& file,
                             std::function<void(const std::string&)> warn)
    : warn_(std::move(warn)), archive_(std::make_shared<LateArchive>(file)), disk_(loop) {
  on_opened(archive_->open());
}

std::shared_ptr<Archive> HistoryWriter::archive() const {
  return archive_;
}

void HistoryWriter::on_opened(const Result<std::uint64_t>& last) {
  opening_ = false;
  if (!last) return fail(last.error());
  archiver_.emplace(last.value());
}

void HistoryWriter::fail(const Error& error) {
  paused_ = true;
  if (std::exchange(problem_, error.message) == error.message) return;
  warn_("Older history events are not archived until the disk can be written: " + problem_);
}

void HistoryWriter::resume() {
  paused_ = false;
  if (archiver_ || std::exchange(opening_, true)) return;
  disk_.submit(
      [this, archive = archive_] { return [this, last = archive->open()] { on_opened(last); }; });
}

void HistoryWriter::update(const ClusterState& state) {
  if (paused_ || !archiver_) return;
  auto lines = archiver_->next_batch(state);
  if (lines.empty()) return;
  disk_.submit([this, archive = archive_, attempt = attempt_, lines = std::move(lines)] {
    return [this, attempt, first = lines.front().sequence, stored = archive->store(lines)] {
      if (attempt != attempt_) return;
      if (stored) return problem_.clear();
      ++attempt_;
      archiver_.emplace(first - 1);
      fail(stored.error());
    };
  });
}

}  // namespace clusterd::node_daemon

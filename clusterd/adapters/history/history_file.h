// HistoryFile: implements the Archive port with one SQLite file, indexed by time, VM and node.
//
// No decision depends on the archive. A damaged file is therefore moved aside and replaced with an
// empty one, and a power failure may lose the latest writes.
#pragma once

#include <memory>
#include <mutex>
#include <string>

#include "clusterd/adapters/history/database.h"
#include "clusterd/ports/archive.h"

namespace clusterd::history {

class HistoryFile final : public Archive {
 public:
  static constexpr std::uint64_t kMaxEvents = 200'000;  // about 60 MB; older events are deleted

  // Opens the file, or creates it. Fails if no usable file can be created there.
  [[nodiscard]] static Result<std::unique_ptr<HistoryFile>> open(const std::string& file);
  ~HistoryFile() override;
  HistoryFile(const HistoryFile&) = delete;
  HistoryFile& operator=(const HistoryFile&) = delete;

  // Returns the sequence number of the newest event when the file was opened, or 0 if it was empty.
  [[nodiscard]] std::uint64_t last() const { return last_; }

  [[nodiscard]] Status store(const std::vector<HistoryLine>& lines) override;
  [[nodiscard]] Result<std::vector<HistoryLine>> find(const GetHistory& wanted,
                                                      std::uint64_t end) override;

 private:
  HistoryFile(Database database, std::uint64_t last);

  std::mutex mutex_;  // guards database_
  Database database_;
  const std::uint64_t last_;
};

}  // namespace clusterd::history

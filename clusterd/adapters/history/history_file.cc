#include "clusterd/adapters/history/history_file.h"

#include <algorithm>

namespace clusterd::history {
namespace {

// With WAL, a commit needs no sync and readers do not wait for a writer. `at` decreases when the
// clocks are set back, so only `sequence`, which ends every index, gives the order of the events.
constexpr const char* kSchema = R"(
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  CREATE TABLE IF NOT EXISTS events (
    sequence INTEGER PRIMARY KEY, at INTEGER NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL,
    json TEXT NOT NULL) STRICT;
  CREATE INDEX IF NOT EXISTS by_time ON events (at);
  CREATE INDEX IF NOT EXISTS by_vm ON events (vm);
  CREATE INDEX IF NOT EXISTS by_node ON events (node);
  SELECT max(sequence) FROM events;  -- detects damage in the newest page
)";

Status write(Database& database, const std::vector<HistoryLine>& lines) {
  const auto first = static_cast<std::int64_t>(lines.front().sequence);
  const auto last = static_cast<std::int64_t>(lines.back().sequence);
  Query others(database, "DELETE FROM events WHERE sequence >= ? OR sequence <= ?");
  others.bind(first).bind(last - static_cast<std::int64_t>(HistoryFile::kMaxEvents));
  if (const auto done = others.next(); !done) return done.error();
  Query insert(database, "INSERT INTO events VALUES (?, ?, ?, ?, ?)");
  for (const HistoryLine& line : lines) {
    insert.bind(static_cast<std::int64_t>(line.sequence)).bind(line.at.ms);
    insert.bind(line.vm).bind(line.node).bind(line.json);
    if (const Status done = insert.run(); !done) return done;
  }
  return ok_status();
}

}  // namespace

HistoryFile::HistoryFile(Database database, std::uint64_t last)
    : database_(std::move(database)), last_(last) {}
HistoryFile::~HistoryFile() = default;

Result<std::unique_ptr<HistoryFile>> HistoryFile::open(const std::string& file) {
  auto opened = Database::open(file, kSchema);
  if (!opened) return opened.error();
  Database database = std::move(opened).value();
  Query newest(database, "SELECT coalesce(max(sequence), 0) FROM events");
  if (const auto row = newest.next(); !row) return row.error();
  const auto last = static_cast<std::uint64_t>(newest.number(0));
  return std::unique_ptr<HistoryFile>(new HistoryFile(std::move(database), last));
}

Status HistoryFile::store(const std::vector<HistoryLine>& lines) {
  const std::lock_guard<std::mutex> lock(mutex_);
  return database_.transact([&] { return write(database_, lines); });
}

Result<std::vector<HistoryLine>> HistoryFile::find(const GetHistory& wanted, std::uint64_t end) {
  const bool newest = wanted.newest != 0;
  std::string sql =
      "SELECT sequence, at, vm, node, json FROM events WHERE sequence > ? AND sequence < ?";
  if (wanted.since) sql += " AND at >= ?";
  if (wanted.until) sql += " AND at <= ?";
  if (!wanted.vm.empty()) sql += " AND vm = ?";
  if (!wanted.node.empty()) sql += " AND node = ?";
  sql += newest ? " ORDER BY sequence DESC" : " ORDER BY sequence";
  const std::lock_guard<std::mutex> lock(mutex_);
  Query query(database_, sql + " LIMIT ?");
  query.bind(wanted.after_sequence).bind(end);
  if (wanted.since) query.bind(wanted.since->ms);
  if (wanted.until) query.bind(wanted.until->ms);
  if (!wanted.vm.empty()) query.bind(wanted.vm);
  if (!wanted.node.empty()) query.bind(wanted.node);
  query.bind(wanted.limit() + 1);
  std::vector<HistoryLine> lines;
  for (;;) {
    const auto row = query.next();
    if (!row) return row.error();
    if (!row.value()) break;
    lines.push_back({static_cast<std::uint64_t>(query.number(0)), ClusterTime{query.number(1)},
                     query.text(2), query.text(3), query.text(4)});
  }
  if (newest) std::reverse(lines.begin(), lines.end());
  return lines;
}

}  // namespace clusterd::history

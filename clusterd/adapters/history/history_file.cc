#include "clusterd/adapters/history/history_file.h"

#include <sqlite3.h>

#include <algorithm>
#include <filesystem>
#include <limits>

namespace clusterd::history {
namespace {

// With WAL, a commit needs no sync and readers do not wait for a writer. `at` never decreases
// within a history, so every index also returns the events in order.
constexpr const char* kSchema = R"(
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  CREATE TABLE IF NOT EXISTS events (
    sequence INTEGER PRIMARY KEY, at INTEGER NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL,
    json TEXT NOT NULL) STRICT;
  CREATE INDEX IF NOT EXISTS by_time ON events (at);
  CREATE INDEX IF NOT EXISTS by_vm ON events (vm, at);
  CREATE INDEX IF NOT EXISTS by_node ON events (node, at);
)";

constexpr int kBusyTimeout = 1000;  // ms to wait for another writer

Error error_of(sqlite3* database) {
  return {std::string("history archive: ") + sqlite3_errmsg(database)};
}

Status run(sqlite3* database, const char* sql) {
  if (sqlite3_exec(database, sql, nullptr, nullptr, nullptr) != SQLITE_OK) {
    return error_of(database);
  }
  return ok_status();
}

// A prepared statement whose parameters are bound in their order.
class Query {
 public:
  Query(sqlite3* database, const std::string& sql) : database_(database) {
    // If this fails, the statement is null and next() returns the error.
    sqlite3_prepare_v2(database, sql.c_str(), -1, &statement_, nullptr);
  }
  ~Query() { sqlite3_finalize(statement_); }
  Query(const Query&) = delete;
  Query& operator=(const Query&) = delete;

  Query& bind(std::int64_t value) {
    sqlite3_bind_int64(statement_, ++bound_, value);
    return *this;
  }
  // The text has to live until the statement is reset.
  Query& bind(const std::string& text) {
    sqlite3_bind_text(statement_, ++bound_, text.data(), static_cast<int>(text.size()),
                      SQLITE_STATIC);
    return *this;
  }
  // Executes one step. Returns false if there are no more rows.
  Result<bool> next() {
    const int result = sqlite3_step(statement_);
    if (result == SQLITE_ROW || result == SQLITE_DONE) return result == SQLITE_ROW;
    return error_of(database_);
  }
  void reset() {
    sqlite3_reset(statement_);
    bound_ = 0;
  }
  [[nodiscard]] std::int64_t number(int column) const {
    return sqlite3_column_int64(statement_, column);
  }
  [[nodiscard]] std::string text(int column) const {
    const void* bytes = sqlite3_column_blob(statement_, column);
    const auto size = static_cast<std::size_t>(sqlite3_column_bytes(statement_, column));
    return bytes == nullptr ? "" : std::string(static_cast<const char*>(bytes), size);
  }

 private:
  sqlite3* database_;
  sqlite3_stmt* statement_ = nullptr;
  int bound_ = 0;
};

Status write(sqlite3* database, const std::vector<HistoryLine>& lines) {
  const auto first = static_cast<std::int64_t>(lines.front().sequence);
  const auto last = static_cast<std::int64_t>(lines.back().sequence);
  Query others(database, "DELETE FROM events WHERE sequence >= ? OR sequence <= ?");
  others.bind(first).bind(last - static_cast<std::int64_t>(HistoryFile::kMaxEvents));
  if (const auto done = others.next(); !done) return done.error();
  Query insert(database, "INSERT INTO events VALUES (?, ?, ?, ?, ?)");
  for (const HistoryLine& line : lines) {
    insert.bind(static_cast<std::int64_t>(line.sequence)).bind(line.at.ms);
    insert.bind(line.vm).bind(line.node).bind(line.json);
    if (const auto done = insert.next(); !done) return done.error();
    insert.reset();
  }
  return ok_status();
}

}  // namespace

void HistoryFile::Close::operator()(sqlite3* database) const {
  sqlite3_close_v2(database);
}

HistoryFile::HistoryFile(Database database, std::uint64_t last)
    : database_(std::move(database)), last_(last) {}
HistoryFile::~HistoryFile() = default;

Result<std::unique_ptr<HistoryFile>> HistoryFile::open(const std::string& file) {
  bool damaged = false;
  auto opened = try_open(file, damaged);
  if (opened || !damaged) return opened;
  std::error_code problem;
  std::filesystem::rename(file, file + ".damaged", problem);
  if (problem) return opened;
  for (const char* part : {"-wal", "-shm"}) std::filesystem::remove(file + part, problem);
  return try_open(file, damaged);
}

Result<std::unique_ptr<HistoryFile>> HistoryFile::try_open(const std::string& file, bool& damaged) {
  sqlite3* handle = nullptr;
  const int result =
      sqlite3_open_v2(file.c_str(), &handle,
                      SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, nullptr);
  Database database(handle);  // SQLite returns a handle even after most errors
  if (result != SQLITE_OK) return error_of(handle);
  // A user who can read the file can lock it. SQLite gives its other files the same mode.
  using std::filesystem::perms;
  std::error_code problem;
  std::filesystem::permissions(file, perms::owner_read | perms::owner_write, problem);
  if (problem) return Error{"cannot restrict " + file + " to root: " + problem.message()};
  sqlite3_busy_timeout(handle, kBusyTimeout);
  // Other errors, such as a full disk, do not mean that the file is damaged.
  const auto failed = [&](const Error& error) {
    const int code = sqlite3_errcode(handle);
    damaged = code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
    return error;
  };
  if (const Status made = run(handle, kSchema); !made) return failed(made.error());
  Query newest(handle, "SELECT coalesce(max(sequence), 0) FROM events");
  if (const auto row = newest.next(); !row) return failed(row.error());
  const auto last = static_cast<std::uint64_t>(newest.number(0));
  return std::unique_ptr<HistoryFile>(new HistoryFile(std::move(database), last));
}

Status HistoryFile::store(const std::vector<HistoryLine>& lines) {
  const std::lock_guard<std::mutex> lock(mutex_);
  sqlite3* database = database_.get();
  if (const Status begun = run(database, "BEGIN IMMEDIATE"); !begun) return begun;
  Status written = write(database, lines);
  if (written) written = run(database, "COMMIT");
  if (!written) static_cast<void>(run(database, "ROLLBACK"));  // the first error is reported
  return written;
}

Result<std::vector<HistoryLine>> HistoryFile::find(const GetHistory& wanted, std::uint64_t end) {
  const bool newest = wanted.newest != 0;
  const auto number = [](std::uint64_t value) {
    return static_cast<std::int64_t>(
        std::min<std::uint64_t>(value, std::numeric_limits<std::int64_t>::max()));
  };
  std::string sql =
      "SELECT sequence, at, vm, node, json FROM events WHERE sequence > ? AND sequence < ?";
  if (wanted.since) sql += " AND at >= ?";
  if (wanted.until) sql += " AND at <= ?";
  if (!wanted.vm.empty()) sql += " AND vm = ?";
  if (!wanted.node.empty()) sql += " AND node = ?";
  sql += newest ? " ORDER BY at DESC, sequence DESC" : " ORDER BY at, sequence";
  const std::lock_guard<std::mutex> lock(mutex_);
  Query query(database_.get(), sql + " LIMIT ?");
  query.bind(number(wanted.after_sequence)).bind(number(end));
  if (wanted.since) query.bind(wanted.since->ms);
  if (wanted.until) query.bind(wanted.until->ms);
  if (!wanted.vm.empty()) query.bind(wanted.vm);
  if (!wanted.node.empty()) query.bind(wanted.node);
  query.bind(number(wanted.limit() + 1));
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

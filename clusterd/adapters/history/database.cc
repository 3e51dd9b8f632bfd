#include "clusterd/adapters/history/database.h"

#include <sqlite3.h>

#include <algorithm>
#include <filesystem>
#include <limits>

namespace clusterd::history {
namespace {

constexpr int kBusyTimeout = 1000;  // ms to wait for another writer

Error error_of(sqlite3* database) {
  return {sqlite3_errmsg(database)};
}

}  // namespace

void Database::Close::operator()(sqlite3* handle) const {
  sqlite3_close_v2(handle);
}

Result<Database> Database::open(const std::string& file, const char* schema) {
  Database database;
  Status opened = database.connect(file, schema);
  // Other errors, such as a full disk, do not mean that the file is damaged.
  const int code = sqlite3_errcode(database.handle_.get());
  if (!opened && (code == SQLITE_CORRUPT || code == SQLITE_NOTADB)) {
    database.handle_.reset();
    database.was_damaged_ = true;
    std::error_code problem;
    std::filesystem::rename(file, file + ".damaged", problem);
    if (problem) return opened.error();
    for (const char* part : {"-wal", "-shm"}) std::filesystem::remove(file + part, problem);
    opened = database.connect(file, schema);
  }
  if (!opened) return opened.error();
  return database;
}

Status Database::connect(const std::string& file, const char* schema) {
  sqlite3* handle = nullptr;
  const int result =
      sqlite3_open_v2(file.c_str(), &handle,
                      SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, nullptr);
  handle_.reset(handle);  // SQLite returns a handle even after most errors
  if (result != SQLITE_OK) return error_of(handle);
  // A user who can read the file can lock it. SQLite gives its other files the same mode.
  using std::filesystem::perms;
  std::error_code problem;
  std::filesystem::permissions(file, perms::owner_read | perms::owner_write, problem);
  if (problem) return Error{"cannot restrict " + file + " to root: " + problem.message()};
  sqlite3_busy_timeout(handle, kBusyTimeout);
  return run(schema);
}

Status Database::run(const char* sql) {
  if (sqlite3_exec(handle_.get(), sql, nullptr, nullptr, nullptr) != SQLITE_OK) {
    return error_of(handle_.get());
  }
  return ok_status();
}

Status Database::transact(const std::function<Status()>& write) {
  if (const Status begun = run("BEGIN IMMEDIATE"); !begun) return begun;
  Status written = write();
  if (written) written = run("COMMIT");
  if (!written) static_cast<void>(run("ROLLBACK"));  // the first error is reported
  return written;
}

Query::Query(Database& database, const std::string& sql) : database_(database.handle_.get()) {
  sqlite3_prepare_v2(database_, sql.c_str(), -1, &statement_, nullptr);
}

Query::~Query() {
  sqlite3_finalize(statement_);
}

Query& Query::bind(std::int64_t value) {
  sqlite3_bind_int64(statement_, ++bound_, value);
  return *this;
}

Query& Query::bind(std::uint64_t value) {
  return bind(static_cast<std::int64_t>(
      std::min<std::uint64_t>(value, std::numeric_limits<std::int64_t>::max())));
}

Query& Query::bind(const std::string& text) {
  sqlite3_bind_text(statement_, ++bound_, text.data(), static_cast<int>(text.size()),
                    SQLITE_STATIC);
  return *this;
}

Query& Query::bind_blob(const std::string& bytes) {
  sqlite3_bind_blob64(statement_, ++bound_, bytes.data(), bytes.size(), SQLITE_STATIC);
  return *this;
}

Result<bool> Query::next() {
  const int result = sqlite3_step(statement_);
  if (result == SQLITE_ROW || result == SQLITE_DONE) return result == SQLITE_ROW;
  return error_of(database_);
}

Status Query::run(const std::function<void()>& on_row) {
  Result<bool> row = next();
  for (; row && row.value(); row = next()) on_row();
  sqlite3_reset(statement_);
  bound_ = 0;
  if (!row) return row.error();
  return ok_status();
}

std::int64_t Query::number(int column) const {
  return sqlite3_column_int64(statement_, column);
}

std::string Query::text(int column) const {
  const void* bytes = sqlite3_column_blob(statement_, column);
  const auto size = static_cast<std::size_t>(sqlite3_column_bytes(statement_, column));
  return bytes == nullptr ? "" : std::string(static_cast<const char*>(bytes), size);
}

}  // namespace clusterd::history

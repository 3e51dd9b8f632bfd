// The use of SQLite that the files of this folder share. Only one thread may use a Database at
// once.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "clusterd/base/result.h"

struct sqlite3;
struct sqlite3_stmt;

namespace clusterd::history {

class Database {
 public:
  // Opens or creates a file that only its owner can read, and executes `schema`. A damaged file is
  // renamed to FILE.damaged and replaced. Fails if no usable file can be created there.
  [[nodiscard]] static Result<Database> open(const std::string& file, const char* schema);

  // Returns whether open() has replaced a damaged file.
  [[nodiscard]] bool was_damaged() const { return was_damaged_; }
  // Executes statements that have no parameters.
  [[nodiscard]] Status run(const char* sql);
  // Commits the changes of `write`, or none of them if it fails.
  [[nodiscard]] Status transact(const std::function<Status()>& write);

 private:
  friend class Query;
  struct Close {
    void operator()(sqlite3* handle) const;
  };

  [[nodiscard]] Status connect(const std::string& file, const char* schema);

  std::unique_ptr<sqlite3, Close> handle_;
  bool was_damaged_ = false;
};

// A prepared statement whose parameters are bound in their order.
class Query {
 public:
  // An invalid statement makes next() fail.
  Query(Database& database, const std::string& sql);
  ~Query();
  Query(const Query&) = delete;
  Query& operator=(const Query&) = delete;

  Query& bind(std::int64_t value);
  Query& bind(std::uint64_t value);  // saturates at SQLite's largest integer
  // The strings have to live until the statement has ended.
  Query& bind(const std::string& text);
  Query& bind_blob(const std::string& bytes);

  // Executes one step. Returns false if there are no more rows.
  [[nodiscard]] Result<bool> next();
  // Executes all steps, calls `on_row` for each row, and resets the statement for new parameters.
  [[nodiscard]] Status run(const std::function<void()>& on_row = [] {});

  [[nodiscard]] std::int64_t number(int column) const;
  [[nodiscard]] std::string text(int column) const;

 private:
  sqlite3* database_;
  sqlite3_stmt* statement_ = nullptr;
  int bound_ = 0;
};

}  // namespace clusterd::history

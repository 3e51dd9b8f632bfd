// AuditFile: the audit trail of one node, in an SQLite file. All calls block, and fail if the disk
// does.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/adapters/history/database.h"
#include "clusterd/model/api/control.h"

namespace clusterd::history {

struct AuditRow {
  std::uint64_t id = 0;  // 0: not stored yet
  // An object with "user", "action", "targets" and "outcome", by which find() selects.
  std::string json;
  ClusterTime at{};
  std::string pool{};  // each pool has its own size limit
};

struct AuditPage {
  std::vector<AuditRow> rows;                  // oldest first
  bool more = false;                           // older rows match too
  std::map<std::string, ClusterTime> expired;  // by pool: the time of the newest deleted row
};

class AuditFile {
 public:
  // See Database::open().
  [[nodiscard]] static Result<AuditFile> open(const std::string& file);
  [[nodiscard]] bool was_damaged() const { return database_.was_damaged(); }

  // Adds the row, or replaces the one with its id, and returns the id. Deletes the oldest rows of
  // its pool beyond `pool_bytes`. Without `sync`, a power failure may undo the call.
  [[nodiscard]] Result<std::uint64_t> store(const AuditRow& row, std::uint64_t pool_bytes,
                                            bool sync);
  // Returns fewer rows than requested if they are very large.
  [[nodiscard]] Result<AuditPage> find(const GetAudit& wanted);

 private:
  explicit AuditFile(Database database) : database_(std::move(database)) {}

  Database database_;
};

}  // namespace clusterd::history

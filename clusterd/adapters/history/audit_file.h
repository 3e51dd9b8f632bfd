// AuditFile: the audit trail of one node, in an SQLite file. All calls block, and fail if the disk
// does.
#pragma once

#include <map>
#include <optional>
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

struct PoolLimit {
  std::uint64_t bytes = 0;
  Duration min_age{0};  // a younger row stays even if the pool is too large
  // If set, all pools with this prefix share `bytes`, and the largest one loses its rows first.
  std::string group{};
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
  // its pool beyond `limit`. Without `sync`, a power failure may undo the call.
  [[nodiscard]] Result<std::uint64_t> store(const AuditRow& row, const PoolLimit& limit, bool sync);
  // Returns when store() can bring the pool within its limit, or nullopt if it is within it.
  [[nodiscard]] Result<std::optional<ClusterTime>> full_until(const std::string& pool,
                                                              const PoolLimit& limit);
  // Returns fewer rows than requested if they are very large.
  [[nodiscard]] Result<AuditPage> find(const GetAudit& wanted);

 private:
  explicit AuditFile(Database database) : database_(std::move(database)) {}

  Database database_;
};

}  // namespace clusterd::history

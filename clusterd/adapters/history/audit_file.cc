#include "clusterd/adapters/history/audit_file.h"

#include <algorithm>
#include <limits>

namespace clusterd::history {
namespace {

constexpr const char* kAuditSchema = R"(
  PRAGMA journal_mode = WAL;
  BEGIN;
  CREATE TABLE IF NOT EXISTS records (
    id INTEGER PRIMARY KEY AUTOINCREMENT, pool TEXT NOT NULL, at INTEGER NOT NULL, user TEXT,
    action TEXT, outcome TEXT, targets TEXT, json TEXT NOT NULL) STRICT;
  CREATE INDEX IF NOT EXISTS by_pool ON records (pool);
  CREATE INDEX IF NOT EXISTS by_outcome ON records (outcome);
  CREATE TABLE IF NOT EXISTS pools (
    pool TEXT PRIMARY KEY, bytes INTEGER NOT NULL, expired INTEGER) STRICT;
  CREATE TRIGGER IF NOT EXISTS added AFTER INSERT ON records BEGIN
    INSERT INTO pools VALUES (new.pool, length(new.json), NULL)
      ON CONFLICT DO UPDATE SET bytes = bytes + excluded.bytes;
  END;
  CREATE TRIGGER IF NOT EXISTS removed AFTER DELETE ON records BEGIN
    UPDATE pools SET bytes = bytes - length(old.json) WHERE pool = old.pool;
  END;
  COMMIT;
)";

constexpr std::size_t kPageBytes = 8 * 1024 * 1024;

// A row from far in the future counts as old, because the clock has been set back.
Status trim_pool(Database& database, const AuditRow& added, const PoolLimit& limit) {
  Query oldest(database, R"(
    WITH sharing AS (SELECT pool, bytes FROM pools WHERE pool BETWEEN ?1 AND ?2)
    DELETE FROM records WHERE id = (SELECT min(id) FROM records
        WHERE pool = (SELECT pool FROM sharing ORDER BY bytes DESC LIMIT 1))
      AND (SELECT sum(bytes) FROM sharing) > ?3 AND abs(?4 - at) >= ?5 RETURNING at, pool)");
  Query note(database, "UPDATE pools SET expired = ? WHERE pool = ?");
  const std::string first = limit.group.empty() ? added.pool : limit.group;
  const std::string last = limit.group.empty() ? added.pool : limit.group + "\U0010FFFF";
  for (;;) {
    std::optional<std::int64_t> at;
    std::string pool;
    oldest.bind(first).bind(last).bind(limit.bytes).bind(added.at.ms).bind(limit.min_age.count());
    const Status deleted = oldest.run([&] {
      at = oldest.number(0);
      pool = oldest.text(1);
    });
    if (!deleted || !at) return deleted;
    if (const Status noted = note.bind(*at).bind(pool).run(); !noted) return noted;
  }
}

}  // namespace

Result<AuditFile> AuditFile::open(const std::string& file) {
  auto opened = Database::open(file, kAuditSchema);
  if (!opened) return opened.error();
  return AuditFile(std::move(opened).value());
}

Result<std::uint64_t> AuditFile::store(const AuditRow& row, const PoolLimit& limit, bool sync) {
  std::uint64_t id = 0;
  const auto replace = [&] {
    Status done = Query(database_, "DELETE FROM records WHERE id = ?").bind(row.id).run();
    if (!done) return done;
    Query insert(database_, R"(
      INSERT INTO records VALUES (nullif(?1, 0), ?2, ?3, ?4 ->> 'user', ?4 ->> 'action',
        ?4 ->> 'outcome', ?4 -> 'targets', ?4) RETURNING id)");
    insert.bind(row.id).bind(row.pool).bind(row.at.ms).bind(row.json);
    done = insert.run([&] { id = static_cast<std::uint64_t>(insert.number(0)); });
    return done ? trim_pool(database_, row, limit) : done;
  };
  Status stored = database_.run(sync ? "PRAGMA synchronous = FULL" : "PRAGMA synchronous = NORMAL");
  if (stored) stored = database_.transact(replace);
  if (!stored) return stored.error();
  return id;
}

Result<std::optional<ClusterTime>> AuditFile::full_until(const std::string& pool,
                                                         const PoolLimit& limit) {
  Query excess(database_, R"(
    SELECT at FROM (SELECT at, sum(length(json)) OVER (ORDER BY id DESC) AS bytes FROM records
        WHERE pool = (SELECT pool FROM pools WHERE pool = ?1 AND bytes > ?2))
      WHERE bytes > ?2 ORDER BY bytes LIMIT 1)");
  std::optional<ClusterTime> until;
  excess.bind(pool).bind(limit.bytes);
  const Status read = excess.run([&] { until = ClusterTime{excess.number(0)} + limit.min_age; });
  if (!read) return read.error();
  return until;
}

Result<AuditPage> AuditFile::find(const GetAudit& wanted) {
  const std::pair<const std::string&, const char*> filters[] = {
      {wanted.user,
       " AND instr(' ' || user || ' ' || replace(replace(user, '(', ''), ')', '') || ' ', ' ' || ? "
       "|| ' ')"},
      {wanted.action, " AND instr(action || ' ', ? || ' ') = 1"},
      {wanted.target, " AND instr(targets, json_quote(?))"},
      {wanted.outcome, " AND outcome = ?"}};
  std::string sql = "SELECT id, json, at FROM records WHERE id < ? AND at BETWEEN ? AND ?";
  for (const auto& [value, condition] : filters) sql += value.empty() ? "" : condition;
  constexpr std::int64_t kLast = std::numeric_limits<std::int64_t>::max();
  Query query(database_, sql + " ORDER BY id DESC");
  query.bind(wanted.before.value_or(kLast)).bind(wanted.since.value_or(ClusterTime{}).ms);
  query.bind(wanted.until.value_or(ClusterTime{kLast}).ms);
  for (const auto& [value, condition] : filters) {
    if (!value.empty()) query.bind(value);
  }
  const auto limit = std::clamp<std::uint64_t>(wanted.newest, 1, GetAudit::kMaxRecords);
  AuditPage page;
  for (std::size_t bytes = 0;; bytes += page.rows.back().json.size()) {
    const auto row = query.next();
    if (!row) return row.error();
    page.more = row.value();
    if (!page.more || page.rows.size() == limit || bytes > kPageBytes) break;
    page.rows.push_back(
        {static_cast<std::uint64_t>(query.number(0)), query.text(1), ClusterTime{query.number(2)}});
  }
  std::ranges::reverse(page.rows);
  Query pools(database_, "SELECT pool, expired FROM pools WHERE expired >= ?");
  pools.bind(wanted.since.value_or(ClusterTime{}).ms);
  const Status read =
      pools.run([&] { page.expired[pools.text(0)] = ClusterTime{pools.number(1)}; });
  if (!read) return read.error();
  return page;
}

}  // namespace clusterd::history

#include "clusterd/adapters/history/version_file.h"

#include "clusterd/base/text.h"

namespace clusterd::history {
namespace {

// `digests` is a JSON array. Expired parts are overwritten, because they may contain passwords.
constexpr const char* kVersionSchema = R"(
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = FULL;
  PRAGMA secure_delete = ON;
  CREATE TABLE IF NOT EXISTS versions (
    number INTEGER PRIMARY KEY, cluster TEXT NOT NULL, digests TEXT NOT NULL,
    summary TEXT NOT NULL) STRICT;
  CREATE TABLE IF NOT EXISTS parts (digest INTEGER PRIMARY KEY, data BLOB NOT NULL) STRICT;
)";

Status add_version(Database& database, const StoredVersion& version) {
  std::string digests;
  Query find(database, "SELECT 1 FROM parts WHERE digest = ?");
  Query add(database, "INSERT INTO parts VALUES (?, ?)");
  for (const VersionPart& part : version.parts) {
    const auto digest = static_cast<std::int64_t>(part.digest.value);
    bool is_stored = false;
    Status done = find.bind(digest).run([&] { is_stored = true; });
    if (done && !is_stored) done = add.bind(digest).bind_blob(part.content()).run();
    if (!done) return done;
    add_to_list(digests, std::to_string(digest));
  }
  digests = "[" + digests + "]";
  Query others(database, R"(
    DELETE FROM versions WHERE number > ?1 OR cluster != ?2 OR (number = ?1 AND digests != ?3))");
  const Status deleted = others.bind(version.number).bind(version.cluster).bind(digests).run();
  if (!deleted) return deleted;
  Query insert(database, "INSERT OR IGNORE INTO versions VALUES (?, ?, ?, ?)");
  insert.bind(version.number).bind(version.cluster).bind(digests).bind(version.summary);
  return insert.run();
}

Status trim_versions(Database& database, std::uint64_t max_bytes) {
  Query oldest(database, R"(
    DELETE FROM versions WHERE number = (SELECT min(number) FROM versions)
      AND (SELECT count(*) FROM versions) > iif((SELECT sum(length(data)) FROM parts) > ?, 1, ?)
      RETURNING number)");
  for (;;) {
    bool deleted = false;
    Status done = database.run(
        "DELETE FROM parts WHERE digest NOT IN (SELECT value FROM versions, json_each(digests))");
    if (!done) return done;
    done = oldest.bind(max_bytes).bind(VersionFile::kMaxVersions).run([&] { deleted = true; });
    if (!done || !deleted) return done;
  }
}

Result<std::vector<std::string>> first_column(Query& query) {
  std::vector<std::string> values;
  const Status read = query.run([&] { values.push_back(query.text(0)); });
  if (!read) return read.error();
  return values;
}

}  // namespace

Result<VersionFile> VersionFile::open(const std::string& file) {
  auto opened = Database::open(file, kVersionSchema);
  if (!opened) return opened.error();
  if (opened.value().was_damaged()) return Error{file + " was damaged, and has been replaced"};
  return VersionFile(std::move(opened).value());
}

Status VersionFile::store(const StoredVersion& version, std::uint64_t max_bytes) {
  return database_.transact([&] {
    const Status added = add_version(database_, version);
    return added ? trim_versions(database_, max_bytes) : added;
  });
}

Result<std::vector<std::string>> VersionFile::summaries() {
  Query query(database_, "SELECT summary FROM versions ORDER BY number");
  return first_column(query);
}

Result<std::vector<std::string>> VersionFile::parts(std::uint64_t number) {
  Query query(database_, R"(
    SELECT data FROM versions, json_each(digests) LEFT JOIN parts ON digest = value
      WHERE number = ?)");
  return first_column(query.bind(number));
}

}  // namespace clusterd::history

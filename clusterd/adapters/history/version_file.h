// VersionFile: the earlier configurations of one node, in an SQLite file. A version consists of
// parts, and equal parts are stored once. All calls block, and fail if the disk does.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "clusterd/adapters/history/database.h"
#include "clusterd/base/digest.h"

namespace clusterd::history {

struct VersionPart {
  Digest digest;                         // of the content
  std::function<std::string()> content;  // is called only if the file lacks this part
};

struct StoredVersion {
  std::string cluster;
  std::uint64_t number = 0;
  std::string summary;
  std::vector<VersionPart> parts;
};

class VersionFile {
 public:
  static constexpr std::uint64_t kMaxVersions = 200;
  static constexpr std::uint64_t kMaxBytes = 256 * 1024 * 1024;

  // See Database::open(). Also fails once if it has replaced a damaged file.
  [[nodiscard]] static Result<VersionFile> open(const std::string& file);

  // Makes `version` the newest one, durably. Later versions and those of another cluster belong to
  // a state that has been replaced, and are deleted. So are the oldest ones beyond the limits. A
  // version that is stored already with the same parts keeps its summary.
  [[nodiscard]] Status store(const StoredVersion& version, std::uint64_t max_bytes = kMaxBytes);
  // Returns the summaries, oldest first.
  [[nodiscard]] Result<std::vector<std::string>> summaries();
  // Returns the parts of a version in any order, or none if it is not stored.
  [[nodiscard]] Result<std::vector<std::string>> parts(std::uint64_t number);

 private:
  explicit VersionFile(Database database) : database_(std::move(database)) {}

  Database database_;
};

}  // namespace clusterd::history

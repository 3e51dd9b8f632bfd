#include "resource-agents/firmware_copies/known_files.h"

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/model/cluster/storage.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "fencing/storage/automatic_file.h"
#include "fencing/storage/ceph_login.h"

namespace clusterd::firmware_copies {
namespace {

std::string known_files_path(const std::string& state_dir) {
  return state_dir + "/firmware/storages";
}

}  // namespace

Result<std::vector<std::string>> read_known_files(const std::string& state_dir) {
  const auto bytes = read_file(known_files_path(state_dir));
  if (!bytes) return bytes.error();
  return from_bytes<std::vector<std::string>>(bytes.value().value_or(""))
      .value_or(std::vector<std::string>());
}

Status add_known_files(const std::string& state_dir, const std::set<std::string>& paths) {
  const auto before = read_known_files(state_dir);
  if (!before) return before.error();
  std::vector<std::string> known;
  for (const std::string& path : paths) {
    if (storage::is_automatic_file(path) && !storage::is_ceph_object(path)) known.push_back(path);
  }
  for (const std::string& path : before.value()) {
    if (!paths.contains(path) && known.size() < kMaxSharedFileSystems) known.push_back(path);
  }
  if (std::ranges::is_permutation(known, before.value())) return ok_status();
  const Status made = make_directories(state_dir + "/firmware", 0700);
  return made ? replace_file(known_files_path(state_dir), to_bytes(known)) : made;
}

}  // namespace clusterd::firmware_copies

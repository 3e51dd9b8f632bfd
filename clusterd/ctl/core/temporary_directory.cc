#include "clusterd/ctl/core/temporary_directory.h"

#include <fmt/core.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

TemporaryDirectory::~TemporaryDirectory() {
  if (path_.empty() || kept_) return;
  std::error_code error;
  std::filesystem::remove_all(path_, error);
  if (error) print_error(fmt::format("Cannot remove {}: {}", path_, error.message()));
}

Status TemporaryDirectory::add(const std::string& name, std::string_view content) {
  if (path_.empty()) {
    const char* const set = std::getenv("TMPDIR");
    const std::string parent = set != nullptr && *set == '/' ? set : "/tmp";
    std::string pattern = parent + "/clusterctl-XXXXXX";
    if (::mkdtemp(pattern.data()) == nullptr) {
      return Error{
          fmt::format("Cannot create a directory in {}: {}", parent, std::strerror(errno))};
    }
    path_ = pattern;
  }
  const std::filesystem::path file = path_ + "/" + name;
  if (Status created = create_private_directory(file.parent_path()); !created) return created;
  return write_new_file(file, content);
}

}  // namespace clusterd::ctl

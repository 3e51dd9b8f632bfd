#include "clusterd/ctl/core/file_set.h"

#include <filesystem>
#include <utility>

#include "clusterd/ctl/core/new_file.h"

namespace clusterd::ctl {

Status write_new_files(const std::string& directory,
                       const std::map<std::string, std::string>& files) {
  std::error_code ignored;
  std::filesystem::path last_parent;
  for (auto file = files.begin(); file != files.end(); ++file) {
    const std::filesystem::path path = directory + "/" + file->first;
    const bool exists = std::exchange(last_parent, path.parent_path()) == path.parent_path();
    Status written = exists ? ok_status() : create_private_directory(last_parent);
    if (written) written = write_new_file(path, file->second);
    if (written) continue;
    for (auto earlier = files.begin(); earlier != file; ++earlier) {
      std::filesystem::remove(directory + "/" + earlier->first, ignored);
    }
    return written;
  }
  return ok_status();
}

}  // namespace clusterd::ctl

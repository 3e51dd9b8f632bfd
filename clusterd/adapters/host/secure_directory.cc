#include "clusterd/adapters/host/secure_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

namespace clusterd::host {

Status secure_directory(const std::string& path, mode_t mode) {
  const char* name = path.c_str();
  struct stat found {};
  // A directory that is already correct is not written: its file system may be read-only.
  const bool secured = (::mkdir(name, mode) == 0 || errno == EEXIST) && ::stat(name, &found) == 0 &&
                       (found.st_uid == 0 || ::chown(name, 0, 0) == 0) &&
                       ((found.st_mode & ALLPERMS) == mode || ::chmod(name, mode) == 0);
  if (secured) return ok_status();
  return Error{"cannot create the directory " + path + " or restrict it to root: " +
               std::generic_category().message(errno) + ". Check its file system"};
}

}  // namespace clusterd::host

// An exclusive lock on a file, which ends with the process that has it.
#pragma once

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <cerrno>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"

namespace clusterd {

// Opens the file with the additional `flags`, such as O_CREAT, and locks it without waiting.
// Returns an empty descriptor if the file is missing, is locked, or was removed by the lock's last
// holder.
[[nodiscard]] inline Result<Descriptor> try_lock(const std::string& path, int flags = 0) {
  Descriptor file(::open(path.c_str(), flags | O_WRONLY | O_NOFOLLOW | O_CLOEXEC, 0600));
  struct stat status{};
  if (!file || ::flock(file.get(), LOCK_EX | LOCK_NB) != 0 || ::fstat(file.get(), &status) != 0) {
    const bool is_missing = errno == ENOENT && (flags & O_CREAT) == 0;
    if (!is_missing && errno != EWOULDBLOCK) return system_error("cannot lock " + path, errno);
  }
  if (status.st_nlink == 0) file.reset();
  return {std::move(file)};
}

}  // namespace clusterd

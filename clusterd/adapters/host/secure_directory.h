// Directories in which no other user may create, replace or lock the daemon's files.
#pragma once

#include <sys/types.h>

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::host {

// Creates the directory `path` if it is missing, and gives it to root with exactly `mode`,
// regardless of the umask and of the program that created it. Its parent must exist and be
// writable only by root. Fails if the directory cannot be created or changed.
[[nodiscard]] Status secure_directory(const std::string& path, mode_t mode);

}  // namespace clusterd::host

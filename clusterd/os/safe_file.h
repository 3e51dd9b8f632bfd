// Reads and writes files as root in directories that belong to the users of QEMU and swtpm. Those
// users can replace any entry at any time, so no function follows a symbolic link unless root or
// the daemon's user owns it, and none opens anything but a regular file. Where a file server
// denies root the access, they act as stand_in_for_root().
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"

namespace clusterd {

// The variable store of an ARM guest has 64 MiB, nearly all of it padding.
inline constexpr std::size_t kMaxStableFile = 64U << 20;

struct FileContent {
  std::string bytes;
  std::int64_t modified = 0;  // nanoseconds since 1970
  uid_t owner = 0;
};

// Returns the content that the file had at one instant, after syncing it to disk, or nullopt if the
// file is missing or empty. Fails if it is too large, or changes during every attempt.
[[nodiscard]] Result<std::optional<FileContent>> read_stable(const std::string& path);

// Replaces the file atomically and durably. It gets the mode 0600 and the owner of the file that it
// replaces, or else of its directory. Fails if the directory is missing.
[[nodiscard]] Status replace_file(const std::string& path, std::string_view bytes);

// Creates a directory and its missing parents with `mode`, durably.
[[nodiscard]] Status make_directories(const std::string& path, mode_t mode);

// Removes the file durably, unless it is missing.
[[nodiscard]] Status remove_file(const std::string& path);

}  // namespace clusterd

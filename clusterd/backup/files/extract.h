// Copies files from a guest's file system to this host.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "clusterd/backup/files/guest_filesystem.h"
#include "clusterd/base/result.h"

namespace clusterd::files {

struct Extracted {
  std::uint64_t files = 0;  // including directories and links
  std::uint64_t bytes = 0;
  std::uint64_t skipped = 0;  // devices, sockets and pipes
  std::uint64_t failed = 0;
  std::vector<Error> failures{};  // the first 100
};

// Creates `file` and everything below it in the existing `directory`, under the name `file.name`.
// The files belong to the caller, keep their modification time, and keep their mode except that no
// other user may write them and that they are never setuid. Nothing is overwritten, no link is
// followed, and nothing is created outside `directory`, whatever the file system contains.
// A file that cannot be extracted is removed and counted, and the others follow. Fails only if
// `directory` cannot be opened.
[[nodiscard]] Result<Extracted> extract(GuestFilesystem& filesystem, const GuestFile& file,
                                        const std::string& directory,
                                        const std::function<void(const Extracted&)>& on_progress);

}  // namespace clusterd::files

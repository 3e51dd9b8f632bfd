// Reads the segments of a mounted restore point. It has no source file, because the nbdkit plugin
// is a shared object and links none of the static libraries.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <span>
#include <string>

#include "clusterd/os/descriptor.h"

namespace clusterd::mover {

// Fills `buffer` from `offset` in the segment file `path`, which must have `length` bytes. Returns
// 0 or an errno value. A missing, empty or short file is an error, and never gives zeros.
// `flags` are added to those of open(2).
[[nodiscard]] inline int read_segment(const std::string& path, std::uint64_t length,
                                      std::uint64_t offset, std::span<char> buffer, int flags = 0) {
  const Descriptor file(
      ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | flags));
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) != 0) return errno;
  if (!S_ISREG(status.st_mode) || static_cast<std::uint64_t>(status.st_size) != length) return EIO;
  while (!buffer.empty()) {
    const ssize_t got =
        ::pread(file.get(), buffer.data(), buffer.size(), static_cast<off_t>(offset));
    if (got < 0 && errno == EINTR) continue;
    if (got <= 0) return got < 0 ? errno : EIO;
    buffer = buffer.subspan(static_cast<std::size_t>(got));
    offset += static_cast<std::uint64_t>(got);
  }
  return 0;
}

// Like read_segment(), for data that is read only once. It bypasses the page cache, which saves a
// copy and does not displace the host's cached data. FUSE needs no alignment for that.
[[nodiscard]] inline int read_segment_once(const std::string& path, std::uint64_t length,
                                           std::uint64_t offset, std::span<char> buffer) {
  return read_segment(path, length, offset, buffer, O_DIRECT);
}

}  // namespace clusterd::mover

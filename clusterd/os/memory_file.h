#pragma once

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <string>
#include <string_view>

#include "clusterd/os/descriptor.h"

namespace clusterd {

// Returns a file with this content, for the input of a program. Unlike a pipe it has no size limit,
// and it never reaches a disk. The result is empty if memory or descriptors are lacking.
[[nodiscard]] inline Descriptor file_in_memory(std::string_view bytes) {
  Descriptor file{::memfd_create("request", MFD_CLOEXEC)};
  const auto size = static_cast<ssize_t>(bytes.size());
  if (file && ::pwrite(file.get(), bytes.data(), bytes.size(), 0) != size) file.reset();
  return file;
}

// Returns the last `limit` bytes of a file that a program writes, or nothing if it is unreadable.
[[nodiscard]] inline std::string end_of_file(const Descriptor& file, std::size_t limit) {
  struct stat info {};
  if (::fstat(file.get(), &info) != 0) return "";
  std::string text(std::min(static_cast<std::size_t>(info.st_size), limit), '\0');
  const ssize_t got =
      ::pread(file.get(), text.data(), text.size(), info.st_size - static_cast<off_t>(text.size()));
  text.resize(got > 0 ? static_cast<std::size_t>(got) : 0);
  return text;
}

}  // namespace clusterd

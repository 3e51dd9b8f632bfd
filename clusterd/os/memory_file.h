#pragma once

#include <sys/mman.h>
#include <unistd.h>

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

}  // namespace clusterd

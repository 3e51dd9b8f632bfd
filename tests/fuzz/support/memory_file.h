// MemoryFile is an in-memory file for loaders that take a path.
#pragma once

#include <sys/mman.h>
#include <unistd.h>

#include <string>
#include <string_view>

#include "clusterd/base/assert.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::fuzz {

class MemoryFile {
 public:
  // `number` becomes its file descriptor, so that its path is the same in every run.
  explicit MemoryFile(int number) : fd_(number) {
    const Descriptor created(::memfd_create("fuzz", MFD_CLOEXEC));
    CLUSTERD_ASSERT(::dup2(created.get(), number) == number);
  }

  [[nodiscard]] std::string path() const { return "/proc/self/fd/" + std::to_string(fd_.get()); }

  void write(std::string_view text) {
    CLUSTERD_ASSERT(::ftruncate(fd_.get(), 0) == 0);
    const ::ssize_t written = ::pwrite(fd_.get(), text.data(), text.size(), 0);
    CLUSTERD_ASSERT(written == static_cast<::ssize_t>(text.size()));
  }

 private:
  Descriptor fd_;
};

}  // namespace clusterd::fuzz

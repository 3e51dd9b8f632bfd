// Descriptor: owns a file descriptor and closes it on destruction.
#pragma once

#include <unistd.h>

#include <cerrno>
#include <utility>

namespace clusterd {

class Descriptor {
 public:
  Descriptor() = default;
  // Takes the result of a call such as open() or socket(). A negative value gives an empty object.
  explicit Descriptor(int fd) : fd_(fd) {}
  ~Descriptor() { reset(); }
  Descriptor(Descriptor&& other) noexcept : fd_(other.release()) {}
  Descriptor& operator=(Descriptor&& other) noexcept {
    reset(other.release());
    return *this;
  }

  explicit operator bool() const { return fd_ >= 0; }
  // Returns the descriptor, or -1 if there is none.
  [[nodiscard]] int get() const { return fd_; }
  // Returns the descriptor, which the caller must then close.
  int release() { return std::exchange(fd_, -1); }
  // Closes the descriptor and takes `fd` instead. Preserves errno.
  void reset(int fd = -1) {
    const int error = errno;
    if (fd_ >= 0) ::close(fd_);
    fd_ = fd;
    errno = error;
  }

 private:
  int fd_ = -1;
};

}  // namespace clusterd

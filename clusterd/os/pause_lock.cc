#include "clusterd/os/pause_lock.h"

#include <fcntl.h>

#include <chrono>
#include <utility>

#include "clusterd/os/file.h"

namespace clusterd {
namespace {

using PauseAttempt = Result<std::optional<Descriptor>>;

// Returns the byte that stands for the present second.
off_t byte_of_now() {
  const auto now = std::chrono::steady_clock::now().time_since_epoch();
  return 1 + std::chrono::floor<std::chrono::seconds>(now).count();
}

bool lock_bytes(const Descriptor& file, short type, off_t first, off_t count) {
  struct flock range = {type, SEEK_SET, first, count, 0};
  return ::fcntl(file.get(), F_OFD_SETLK, &range) == 0;
}

Descriptor open_pause_file(const std::string& path) {
  return Descriptor(::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
}

PauseAttempt busy_or_failed(const std::string& path) {
  if (errno == EAGAIN) return std::optional<Descriptor>();
  return system_error("cannot lock " + path, errno);
}

}  // namespace

std::string capture_pause_file(const std::string& run_dir, const std::string& uuid) {
  return run_dir + "/captures-" + uuid + ".lock";
}

PauseAttempt try_begin_work(const std::string& path) {
  Descriptor file = open_pause_file(path);
  struct flock pause = {F_WRLCK, SEEK_SET, byte_of_now(), 1, 0};
  if (!file || !lock_bytes(file, F_RDLCK, 0, 1) || ::fcntl(file.get(), F_OFD_GETLK, &pause) != 0) {
    return busy_or_failed(path);
  }
  return pause.l_type == F_UNLCK ? std::optional(std::move(file)) : std::nullopt;
}

PauseAttempt try_pause_work(const std::string& path, Duration limit) {
  Descriptor file = open_pause_file(path);
  const off_t last = byte_of_now() + std::chrono::ceil<std::chrono::seconds>(limit).count();
  if (!file || !lock_bytes(file, F_WRLCK, 0, 1) || !lock_bytes(file, F_RDLCK, 1, last) ||
      !lock_bytes(file, F_UNLCK, 0, 1)) {
    return busy_or_failed(path);
  }
  return std::optional(std::move(file));
}

}  // namespace clusterd

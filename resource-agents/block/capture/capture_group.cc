#include "resource-agents/block/capture/capture_group.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>

#include <chrono>
#include <thread>
#include <utility>

#include "clusterd/base/time.h"
#include "clusterd/os/file.h"

namespace clusterd::block {
namespace {

constexpr Duration kReaderPauseTimeout{2000};

// The lock of an open file description conflicts with the reader's, although both use that
// description. Unlike the reader's kind, it survives when this process closes another duplicate.
bool lock_reader_socket(const Descriptor& socket, short type) {
  struct flock whole = {type, SEEK_SET, 0, 0, 0};
  return ::fcntl(socket.get(), F_OFD_SETLK, &whole) == 0;
}

bool has_unread_request(const Descriptor& socket) {
  int bytes = 0;
  return ::ioctl(socket.get(), SIOCOUTQ, &bytes) != 0 || bytes != 0;
}

}  // namespace

CaptureGroup& CaptureGroup::of(VmId vm) {
  struct Groups {
    std::mutex mutex;
    std::map<VmId, CaptureGroup> by_vm;
  };
  static Groups& groups = *new Groups;  // an abandoned thread may use it during the exit
  const std::lock_guard lock(groups.mutex);
  return groups.by_vm[vm];
}

Status CaptureGroup::pause() {
  const std::lock_guard lock(mutex_);
  ++pauses_;
  const auto deadline = std::chrono::steady_clock::now() + kReaderPauseTimeout;
  for (;; std::this_thread::sleep_for(Duration(1))) {
    bool paused = true;
    for (const auto& [directory, socket] : sockets_) {
      if (!lock_reader_socket(socket, F_WRLCK) || has_unread_request(socket)) paused = false;
    }
    if (paused) return ok_status();
    if (std::chrono::steady_clock::now() > deadline) {
      return Error{"QEMU or the reader of another capture of the VM does not respond"};
    }
  }
}

void CaptureGroup::resume() {
  const std::lock_guard lock(mutex_);
  if (--pauses_ > 0) return;
  for (const auto& [directory, socket] : sockets_) lock_reader_socket(socket, F_UNLCK);
}

Status CaptureGroup::Turn::add_reader(const std::string& directory, int socket) const {
  Descriptor duplicate(::fcntl(socket, F_DUPFD_CLOEXEC, 0));
  if (!duplicate || !lock_reader_socket(duplicate, F_WRLCK)) {
    return system_error("cannot lock the connection to QEMU", errno);
  }
  const std::lock_guard lock(group_.mutex_);
  group_.sockets_.emplace(directory, std::move(duplicate));
  return ok_status();
}

void CaptureGroup::remove_readers(const std::string& directory) {
  const std::lock_guard lock(mutex_);
  while (const auto removed = sockets_.extract(directory)) {
    lock_reader_socket(removed.mapped(), F_UNLCK);
  }
}

}  // namespace clusterd::block

// ProcessHandle: refers to one process through a pidfd, and never to a later one with the same pid.
#pragma once

#include <sys/syscall.h>
#include <sys/types.h>

#include <csignal>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"

namespace clusterd {

class ProcessHandle {
 public:
  // Fails if there is no such process. The pid may have been reused, so the caller must verify the
  // identity of the process after this call.
  [[nodiscard]] static Result<ProcessHandle> open(pid_t pid) {
    Descriptor handle(static_cast<int>(::syscall(SYS_pidfd_open, pid, 0)));
    if (!handle) return system_error("cannot open process " + std::to_string(pid), errno);
    return Result<ProcessHandle>(ProcessHandle(pid, std::move(handle)));
  }

  [[nodiscard]] pid_t pid() const { return pid_; }

  // Sends SIGKILL, and does not wait. Returns false if the process has already ended, and fails if
  // the signal is not permitted.
  [[nodiscard]] Result<bool> kill() const {
    if (::syscall(SYS_pidfd_send_signal, handle_.get(), SIGKILL, nullptr, 0) == 0) return true;
    if (errno == ESRCH) return false;
    return system_error("cannot kill process " + std::to_string(pid_), errno);
  }

 private:
  ProcessHandle(pid_t pid, Descriptor handle) : pid_(pid), handle_(std::move(handle)) {}

  pid_t pid_;
  Descriptor handle_;
};

}  // namespace clusterd

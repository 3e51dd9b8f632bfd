// The lab preloads this before libfaketime (tests/lab/clusterlab/supervisor.py). libfaketime 0.9.10
// shifts every absolute timerfd with the wall clock, even one on CLOCK_MONOTONIC, unlike the
// kernel.
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

extern "C" int timerfd_settime(int fd, int flags, const itimerspec* due, itimerspec* old) noexcept {
  return static_cast<int>(syscall(SYS_timerfd_settime, fd, flags, due, old));
}

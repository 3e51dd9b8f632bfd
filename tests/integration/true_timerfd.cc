// Preloaded in front of libfaketime (tests/lab/clusterlab/supervisor.py). Its version 0.9.10 shifts
// every absolute timerfd with the wall clock, also one of CLOCK_MONOTONIC, which no kernel does.
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

extern "C" int timerfd_settime(int fd, int flags, const itimerspec* due, itimerspec* old) noexcept {
  return static_cast<int>(syscall(SYS_timerfd_settime, fd, flags, due, old));
}

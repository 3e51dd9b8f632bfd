#include "clusterd/os/helper/caller.h"

#include <linux/close_range.h>
#include <poll.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <fstream>

namespace clusterd::helper {
namespace {

std::atomic<bool> cancel_requested{false};

void request_cancel(int) {
  cancel_requested = true;
}

}  // namespace

void drop_priority() {
  if (::getpriority(PRIO_PROCESS, 0) < 0) ::setpriority(PRIO_PROCESS, 0, 0);
  std::ofstream("/proc/self/oom_score_adj") << "500\n";
}

void watch_caller() {
  struct sigaction action {};
  action.sa_handler = request_cancel;
  action.sa_flags = SA_RESTART;
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGPIPE}) ::sigaction(number, &action, nullptr);
  ::close_range(3, ~0U, CLOSE_RANGE_CLOEXEC);
}

bool cancelled() {
  // Without events, poll() reports only that the reader has gone.
  pollfd output{STDOUT_FILENO, 0, 0};
  if (::poll(&output, 1, 0) == 1) cancel_requested = true;
  return cancel_requested;
}

void write_to_caller(std::string line) {
  line += '\n';
  if (std::fwrite(line.data(), 1, line.size(), stdout) != line.size() || std::fflush(stdout) != 0) {
    cancel_requested = true;
  }
}

}  // namespace clusterd::helper

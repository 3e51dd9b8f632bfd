#include "resource-agents/backup/mover/context.h"

#include <linux/close_range.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <fstream>
#include <mutex>
#include <system_error>

namespace clusterd::mover {
namespace {

std::atomic<bool> cancel_requested{false};
std::mutex caller_mutex;

void request_cancel(int) {
  cancel_requested = true;
}

void write_to_caller(std::string line) {
  line += '\n';
  if (std::fwrite(line.data(), 1, line.size(), stdout) != line.size() || std::fflush(stdout) != 0) {
    cancel_requested = true;
  }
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

void send_progress(const Progress& progress) {
  using Clock = std::chrono::steady_clock;
  static Clock::time_point next;
  static bool was_complete = false;
  const std::lock_guard lock(caller_mutex);
  const bool complete = progress.done == progress.total;
  if (Clock::now() < next && (!complete || was_complete)) return;
  next = Clock::now() + std::chrono::milliseconds(250);
  was_complete = complete;
  write_to_caller(encode_progress(progress));
}

void send_reply(const Reply& reply) {
  const std::lock_guard lock(caller_mutex);
  write_to_caller(encode_reply(reply));
}

std::optional<Failure> enter_private_namespace() {
  // As a slave, the namespace still receives the host's mounts, such as those of an automounter.
  if ((::mkdir(kPrivateDirectory, 0700) == 0 || errno == EEXIST) && ::unshare(CLONE_NEWNS) == 0 &&
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) == 0 &&
      ::mount("tmpfs", kPrivateDirectory, "tmpfs", MS_NOSUID | MS_NODEV, "mode=0700") == 0) {
    return std::nullopt;
  }
  return Failure{FailureCode::internal,
                 "clusterd-mover cannot create a mount namespace, for which it must run as root: " +
                     std::generic_category().message(errno)};
}

}  // namespace clusterd::mover

#include "clusterd/os/helper/caller.h"

#include <linux/close_range.h>
#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstdio>
#include <iostream>
#include <mutex>
#include <optional>
#include <sstream>

#include "clusterd/base/time.h"

namespace clusterd::helper {
namespace {

std::atomic<bool> cancel_requested{false};
std::mutex output_mutex;  // guards the standard output and the following
std::chrono::steady_clock::time_point last_line_at = std::chrono::steady_clock::now();
std::optional<Progress> last_progress;
bool has_result = false;

void request_cancel(int) {
  cancel_requested = true;
}

bool is_due(Duration interval) {
  return std::chrono::steady_clock::now() - last_line_at >= interval;
}

void write_to_caller(std::string line) {
  last_line_at = std::chrono::steady_clock::now();
  line += '\n';
  if (std::fwrite(line.data(), 1, line.size(), stdout) != line.size() || std::fflush(stdout) != 0) {
    cancel_requested = true;
  }
}

}  // namespace

std::string read_request() {
  std::ostringstream input;
  input << std::cin.rdbuf();
  return input.str();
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
  const std::lock_guard lock(output_mutex);
  const bool is_end = progress.done == progress.total &&
                      (!last_progress || last_progress->done != last_progress->total);
  const bool sends = is_end || !last_progress || is_due(Duration(250));
  last_progress = progress;
  if (sends) write_to_caller(encode_progress(progress));
}

void repeat_progress() {
  const std::lock_guard lock(output_mutex);
  if (has_result || !is_due(Duration(1000))) return;
  write_to_caller(encode_progress(last_progress.value_or(Progress{})));
}

void send_result(std::string json) {
  const std::lock_guard lock(output_mutex);
  has_result = true;
  write_to_caller(std::move(json));
}

}  // namespace clusterd::helper

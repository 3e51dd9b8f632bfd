#include "clusterd/ctl/core/progress_bar.h"

#include <fmt/core.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <iostream>

#include "clusterd/base/text.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {

std::string format_progress(std::string_view label, std::uint64_t done, std::uint64_t total,
                            std::size_t columns) {
  constexpr std::size_t kCells = 20;
  if (total == 0) return sanitize_line(label, columns);
  const double share = static_cast<double>(done) / static_cast<double>(total);
  const auto percent = done >= total ? 100 : static_cast<std::size_t>(std::min(share * 100, 99.0));
  const std::string filled(percent * kCells / 100, '#');
  return sanitize_line(fmt::format("[{:-<{}}] {:3}% {}", filled, kCells, percent, label), columns);
}

ProgressBar::ProgressBar(const Options& options)
    : enabled_(!options.json && !options.quiet),
      redraws_(options.terminal && ::isatty(STDERR_FILENO) == 1) {}

void ProgressBar::log(std::string line) {
  const auto now = std::chrono::steady_clock::now();
  const std::chrono::seconds pause(logged_.empty() ? 2 : line == logged_ ? 60 : 10);
  if (line.empty() || now - logged_at_ < pause) return;
  print_error(line);
  logged_ = std::move(line);
  logged_at_ = now;
}

void ProgressBar::show(std::string_view label, std::uint64_t done, std::uint64_t total) {
  if (!enabled_) return;
  if (!redraws_) return log(format_progress(label, done, total, std::string::npos));
  winsize size{};
  const bool known = ::ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 1;
  // A line that reaches the last column would wrap, and could not be redrawn.
  const std::size_t columns = known ? size.ws_col - 1U : 79;
  std::cerr << '\r' + format_progress(label, done, total, columns) + "\033[K";
  visible_ = true;
}

void ProgressBar::step(std::string_view label, std::uint64_t done, std::uint64_t total) {
  if (redraws_) return show(label, done, total);
  if (enabled_) print_error(format_progress(label, done, total, std::string::npos));
}

void ProgressBar::clear() {
  if (visible_) std::cerr << "\r\033[K";
  visible_ = false;
}

ControlReply run_long_task(const Options& options, const ControlRequest& request) {
  ProgressBar bar(options);
  Options patient = options;
  // Over SSH, progress does not renew the timeout.
  if (!options.host.empty()) patient.timeout = std::chrono::hours(24);
  const ControlReply reply = send_request(patient, request, [&](const ControlReply& progress) {
    for (const Notice& step : progress.notices) bar.show(render(step), 0, 0);
  });
  bar.clear();
  return reply;
}

}  // namespace clusterd::ctl

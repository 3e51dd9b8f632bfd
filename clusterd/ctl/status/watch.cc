#include "clusterd/ctl/status/watch.h"

#include <fmt/core.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <string_view>
#include <thread>
#include <vector>

#include "clusterd/ctl/status/status.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

constexpr std::chrono::seconds kRefreshInterval{1};
constexpr std::string_view kEnterAlternateScreen = "\033[?1049h\033[?25l";  // also hides the cursor
constexpr std::string_view kLeaveAlternateScreen = "\033[?25h\033[?1049l";

void write_to_terminal(std::string_view text) {
  while (!text.empty()) {
    const ssize_t written = ::write(STDOUT_FILENO, text.data(), text.size());
    if (written <= 0) return;
    text.remove_prefix(static_cast<std::size_t>(written));
  }
}

// SA_RESETHAND has restored the default action, so raising the signal again ends the program.
void restore_screen_and_raise(int signal) {
  write_to_terminal(kLeaveAlternateScreen);
  ::raise(signal);
}

// Uses the terminal's alternate screen until destruction, or until a signal ends the program.
class Screen {
 public:
  Screen() {
    struct sigaction action {};
    action.sa_handler = restore_screen_and_raise;
    action.sa_flags = static_cast<int>(SA_RESETHAND);
    for (const int signal : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGABRT}) {
      ::sigaction(signal, &action, nullptr);
    }
    std::signal(SIGTSTP, SIG_IGN);  // Ctrl-Z would leave the shell on the alternate screen
    write_to_terminal(kEnterAlternateScreen);
  }
  ~Screen() { write_to_terminal(kLeaveAlternateScreen); }
  Screen(const Screen&) = delete;
  Screen& operator=(const Screen&) = delete;

  void show(const std::string& text) const {
    winsize size{};
    const bool known = ::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 0;
    write_to_terminal(
        render_frame(text, known ? ScreenSize{size.ws_row, size.ws_col} : ScreenSize{}));
  }
};

// Escape sequences have no width and are always kept, so that every colour is reset.
std::string truncate_line(std::string_view line, std::size_t columns) {
  std::string text;
  std::size_t width = 0;
  bool in_escape = false;
  for (const char byte : line) {
    in_escape = in_escape || byte == '\033';
    const bool starts_character = (static_cast<unsigned char>(byte) & 0xC0) != 0x80;  // UTF-8
    if (!in_escape && starts_character) ++width;
    if (in_escape || width <= columns) text += byte;
    in_escape = in_escape && byte != 'm';
  }
  return text;
}

int print_status_repeatedly(const Options& options, const VmSelection& selection) {
  for (bool first = true;; first = false) {
    const int code = print_status(options, selection.filter, [&](const StatusReport& status) {
      return format_status(status, options.terminal, selection, options.verbose) + "\n";
    });
    if (first && code != 0) return code;
    std::this_thread::sleep_for(kRefreshInterval);
  }
}

}  // namespace

std::string render_frame(const std::string& text, ScreenSize size) {
  // The last column stays empty, because clearing the rest of a full line would erase it.
  const std::size_t columns = std::max<std::size_t>(size.columns, 1) - 1;
  std::vector<std::string> lines;
  for (std::size_t at = 0; at < text.size();) {
    const std::size_t end = std::min(text.find('\n', at), text.size());
    lines.push_back(truncate_line(std::string_view(text).substr(at, end - at), columns));
    at = end + 1;
  }
  if (lines.size() > size.rows) {
    const std::size_t omitted = lines.size() - size.rows + 1;
    lines.resize(size.rows);
    lines.back() = truncate_line(
        fmt::format("... {} more lines. Enlarge the window, or run `clusterctl status`", omitted),
        columns);
  }
  std::string output = "\033[H";
  for (std::size_t i = 0; i < lines.size(); ++i) {
    output += (i == 0 ? "" : "\r\n") + lines[i] + "\033[K";
  }
  return output + "\033[J";
}

int watch_status(const Options& options, const VmSelection& selection) {
  if (!options.terminal || options.json) return print_status_repeatedly(options, selection);
  auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  if (const auto failed = check_filter(std::get<StatusReport>(fetched), selection.filter)) {
    return finish(options, *failed);
  }
  const Screen screen;
  for (std::string status;; fetched = fetch_status(options)) {
    std::string error;
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) {
      for (const Notice& cause : failed->notices) error += render(cause) + "\n";
      error += "Showing the last status that was received\n\n";
    } else {
      status = format_status(std::get<StatusReport>(fetched), true, selection, options.verbose);
    }
    screen.show(error + status);
    std::this_thread::sleep_for(kRefreshInterval);
  }
}

}  // namespace clusterd::ctl

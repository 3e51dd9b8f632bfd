// Log: writes the daemon's log to stderr (the journal, under systemd), to syslog, or to both.
//
// libqb's log is global, so a process has at most one Log. Only the main loop may use it.
#pragma once

#include <string>
#include <string_view>

namespace clusterd::qb {

enum class LogLevel { error, warning, notice, info, debug };

struct LogOptions {
  std::string name = "clusterd";
  bool to_stderr = true;
  bool to_syslog = false;
  LogLevel level = LogLevel::info;  // the lowest severity that is logged
};

class Log {
 public:
  explicit Log(const LogOptions& options);
  ~Log();
  Log(const Log&) = delete;
  Log& operator=(const Log&) = delete;

  // Replaces control characters, so that untrusted text cannot forge a log line. Long text
  // continues on further lines that start with "... ".
  void log(LogLevel level, std::string_view text);
};

}  // namespace clusterd::qb

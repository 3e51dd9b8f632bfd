// Finds the programs that a test has started, and reads their privileges.
#pragma once

#include <sys/types.h>

#include <filesystem>
#include <fstream>
#include <optional>
#include <string>

namespace clusterd::test {

// Returns the first word of a line in /proc/PID/status, or an empty string if there is none.
inline std::string process_status(pid_t pid, const std::string& key) {
  std::ifstream status("/proc/" + std::to_string(pid) + "/status");
  for (std::string word; status >> word;) {
    if (word == key + ":" && status >> word) return word;
  }
  return "";
}

// Returns a child of this process that has this name and no longer runs as root.
inline std::optional<pid_t> unprivileged_child(const std::string& name) {
  for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
    std::ifstream children(task.path() / "children");
    for (pid_t pid = 0; children >> pid;) {
      // The kernel keeps 15 characters of a name.
      if (process_status(pid, "Name") == name.substr(0, 15) && process_status(pid, "Uid") != "0")
        return pid;
    }
  }
  return std::nullopt;
}

}  // namespace clusterd::test

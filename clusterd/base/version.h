// The option --version. Only the main files may include this header, because the build defines
// CLUSTERD_VERSION only for programs.
#pragma once

#include <cstdio>
#include <string_view>

namespace clusterd {

// If the only argument is --version, prints "PROGRAM VERSION" and returns true. Cannot fail.
[[nodiscard]] inline bool handle_version_option(const char* program, int argc, char** argv) {
  if (argc != 2 || std::string_view(argv[1]) != "--version") return false;
  std::printf("%s %s\n", program, CLUSTERD_VERSION);
  return true;
}

}  // namespace clusterd

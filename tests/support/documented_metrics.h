// Reads the metrics that docs/reference/metrics.md lists.
#pragma once

#include <fstream>
#include <set>
#include <string>

#include "tests/support/source_file.h"

namespace clusterd::test {

// Returns "NAME TYPE" for each table row of the reference: "| `NAME` | TYPE | ...".
inline std::set<std::string> documented_metrics() {
  std::set<std::string> found;
  std::ifstream lines(source_file("docs/reference/metrics.md"));
  for (std::string line; std::getline(lines, line);) {
    if (line.rfind("| `clusterd_", 0) != 0) continue;
    const auto name_end = line.find('`', 3);
    const auto type = name_end + 4;
    found.insert(line.substr(3, name_end - 3) + " " +
                 line.substr(type, line.find(' ', type) - type));
  }
  return found;
}

}  // namespace clusterd::test

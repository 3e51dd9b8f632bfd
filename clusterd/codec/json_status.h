// Reads the saved output of `status --json`, for `clusterctl plan --state`.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/model/api/report.h"

namespace clusterd {

struct StatusProblem {
  std::size_t offset = 0;  // of a syntax error, in bytes; 0 for a problem with the content
  std::string message;     // "nodes[2].state: ..."

  friend bool operator==(const StatusProblem&, const StatusProblem&) = default;
};

// Returns the report, or all problems found. Accepts untrusted text. In the report, names are valid
// and unique, and VMs refer to existing nodes. Only the keys that offline_state() needs are read;
// absent optional keys keep their defaults.
[[nodiscard]] std::variant<StatusReport, std::vector<StatusProblem>> read_status(
    std::string_view text);

}  // namespace clusterd

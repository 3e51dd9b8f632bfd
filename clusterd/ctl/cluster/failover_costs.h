// Breaks the downtime of a failover into phases, and estimates it for other settings.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/session.h"
#include "clusterd/ctl/core/table.h"

namespace clusterd::ctl {

struct FailoverCosts {
  struct Phase {
    std::string name;
    std::string depends_on;  // where an operator could shorten it
    Duration duration{0};
  };
  struct Alternative {
    std::string change;
    Duration downtime{0};  // if everything else had been the same
  };
  std::optional<Duration> downtime;       // until all VMs were active again; nullopt if one is not
  std::vector<Phase> phases;              // in chronological order
  std::vector<Alternative> alternatives;  // only those that would have been faster
};

// Returns when `record` reached the phase with this name. Throws std::out_of_range for other names.
[[nodiscard]] std::optional<Duration> phase_time(const FailoverReport& record,
                                                 std::string_view name);

// `detection` is the longest time from a failure to the new ring, or 0 if unknown. `config` is the
// output of `get config --json`.
[[nodiscard]] FailoverCosts analyze_failover(const FailoverReport& record, Duration detection,
                                             const Json& config);

[[nodiscard]] Table phase_table(const FailoverCosts& costs);
[[nodiscard]] Table alternative_table(const FailoverCosts& costs);

// Returns lines that state when and how a node was confirmed dead, and whether it was only
// isolated. `done` is whether the failover ended.
[[nodiscard]] std::string format_lost_node(const FailoverReport::Node& lost, bool done);

}  // namespace clusterd::ctl

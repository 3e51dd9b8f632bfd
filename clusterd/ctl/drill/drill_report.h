// The report of a drill, for people and for programs.
#pragma once

#include <string>
#include <vector>

#include "clusterd/ctl/drill/drill_hosts.h"

namespace clusterd::ctl::drill {

struct DrillSummary {
  ClusterTime began;
  std::string node;     // on which the drill ran
  StatusReport status;  // at the beginning
  HostTable hosts;
  std::vector<StepResult> steps;
  Notice result;
  std::vector<Notice> nfs_locks;  // at the end, when a fence has shown what the servers do
};

// Returns the distinct forecasts for the NFS locks of all VMs.
[[nodiscard]] std::vector<Notice> nfs_forecasts(const StatusReport& status);

// Returns the report in Markdown.
[[nodiscard]] std::string format_drill_report(const DrillSummary& summary);

// Returns the keys that the JSON of the result has in addition to the usual ones.
[[nodiscard]] Json drill_details(const DrillSummary& summary);

}  // namespace clusterd::ctl::drill

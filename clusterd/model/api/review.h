// The predicted result of a configuration change, which `clusterctl apply` shows in advance.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// The configuration that a change would produce, and all findings about it. A change with an error
// among the findings is rejected.
struct ValidatedChange {
  std::vector<Finding> findings;
  Configuration next;
};

enum class NextStep : std::uint8_t { start, stop, wait, reconfigure };

struct Consequence {
  std::string vm;
  NextStep step = NextStep::start;
  std::string node;  // start: the target; wait: the reserved node, if any; else the current node
  std::optional<Notice> reason = {};  // wait: the cause; reconfigure: one change
};

// An object, a device, fencing, protection or a part of the reserve that a change takes away.
struct Removal {
  // Confirms the removal, such as "vms.web.disk/vdb". The VMs of a changed profile share a name.
  std::string name;
  Notice what;
  std::string added_by{};  // empty if unknown, as for a default
  std::optional<ClusterTime> added_at{};
};

struct ConfigurationReview {
  ValidatedChange validated;
  // Pairs of VM and profile, for VMs that change only because their profile does.
  std::vector<std::pair<std::string, std::string>> through_profile;
  // The remaining members describe the cluster after the change, and are empty if it is rejected.
  std::vector<Removal> removals;
  std::vector<Consequence> consequences;
  std::optional<ReserveReport> reserve;
  std::optional<Notice> blocked_by;         // why no VM can start at present
  std::vector<MigrationReport> migrations;  // in order
  std::vector<ViolationReport> violations;  // that remain after the migrations
};

}  // namespace clusterd

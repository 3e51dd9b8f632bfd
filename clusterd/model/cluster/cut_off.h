// Predicts what happens to a node and its VMs when the node is isolated from the others.
#pragma once

#include <optional>

#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"

namespace clusterd {

struct CutOff {
  bool two_node = false;              // each of the two nodes has quorum by itself
  std::optional<Duration> reset;      // time until its watchdog resets it; nullopt: not armed
  bool fenceable = false;             // its death can be confirmed without an operator
  std::optional<Duration> elsewhere;  // the time until its VMs run on other nodes, if known
};

// Returns the prediction for `clusterctl doctor`. Cannot fail.
[[nodiscard]] Notice describe_cut_off(const CutOff& node);

}  // namespace clusterd

// The work of a node that belongs to no VM on it, and that a shutdown of the node would interrupt.
#pragma once

#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct NodeWork {
  std::vector<Notice> ending;  // backup jobs and plan tests that end by themselves
  std::vector<Notice> kept;    // test copies that run until an operator ends the test
};

// Returns the backup jobs of every kind and the plan tests that the node executes. Cannot fail.
[[nodiscard]] NodeWork work_on(const ClusterState& state, NodeId node);

}  // namespace clusterd

// The evaluation of a scan. The real and the simulated adapter share it.
#pragma once

#include <vector>

#include "clusterd/model/data/backup.h"

namespace clusterd {

struct ListedPoint {
  RemainingPoint point;
  ClusterTime order;
  bool is_own = false;  // this cluster has made it
};

// Compares all points that a VM has in a repository, in any order, with `expected`. Cannot fail.
[[nodiscard]] ScannedPoints compare_points(const ExpectedPoints& expected,
                                           const std::vector<ListedPoint>& listed);

}  // namespace clusterd

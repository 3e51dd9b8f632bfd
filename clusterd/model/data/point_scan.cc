#include "clusterd/model/data/point_scan.h"

namespace clusterd {

ScannedPoints compare_points(const ExpectedPoints& expected,
                             const std::vector<ListedPoint>& listed) {
  ScannedPoints found{.missing = expected.newest};
  for (const ListedPoint& one : listed) {
    ++found.count.all;
    if (one.point.id == expected.newest) found.missing.clear();
    if (!one.is_own) continue;
    ++found.count.own;
    if (one.order <= expected.until) ++found.surviving;
    if (one.order < found.count.until) continue;
    found.count.until = one.order;
    found.remaining = one.point;
  }
  if (found.missing.empty()) found.remaining.reset();
  return found;
}

}  // namespace clusterd

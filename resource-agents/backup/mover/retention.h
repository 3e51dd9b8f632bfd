// Retention: which restore points a prune removes (D8).
//
// restic's own rules cannot be used, because a point consists of two snapshots.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "resource-agents/backup/protocol/protocol.h"

namespace clusterd::mover {

// Returns the points that no rule keeps. `points` must be sorted as in Points, and `keep` is as in
// Prune. The newest point of each VM always stays. Named points stay, and count for no rule.
// Days and longer periods begin at midnight in `zone`.
[[nodiscard]] std::vector<Point> expired_points(const std::vector<Point>& points,
                                                const std::map<std::string, Retention>& keep,
                                                const UtcOffsets& zone = {});

}  // namespace clusterd::mover

// Retention: which restore points a prune removes (D8).
//
// restic's own rules cannot be used, because a point consists of two snapshots.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/protocol/protocol.h"

namespace clusterd::mover {

// Returns the points that no rule keeps. `points` must be sorted as in Points, and `keep` is as in
// Prune. The newest point of each VM always stays. Named points stay, and count for no rule.
// Days and longer periods begin at midnight in `zone`. Of each period, the point that has arrived
// first stays, so that no later one can displace it, or the newest one if the arrivals are unknown.
// So does every point that had begun to arrive by then, according to `begun_ms`: a node may have
// chosen which of them was complete first. Retention::min_age is left to plan_expiry().
[[nodiscard]] std::vector<Point> expired_points(
    const std::vector<Point>& points, const std::map<std::string, Retention>& keep,
    const UtcOffsets& zone = {}, const std::map<PointKey, std::int64_t>& begun_ms = {});

struct Expiry {
  std::vector<Point> points;
  std::vector<std::string> snapshots;  // the ids of theirs, and of unsealed ones
};

// Returns what a prune removes. Contested points stay, and count for no rule. An age counts from
// the arrival if that is known, and otherwise from the time of the point. A point also stays if
// it would without those that cannot displace it: extra points if it is a regular one, and points
// that miss a disk which it does not miss (V11).
[[nodiscard]] Expiry plan_expiry(const Catalog& catalog, const Prune& request);

// Like the above, with the same rules for all VMs and clusters, and with days in UTC. Every
// snapshot must have its `arrived_ms`. Whatever arrives later, a point stays for `keep.min_age`,
// and the first ones of a period stay for as many periods as their rule counts.
[[nodiscard]] Expiry plan_server_expiry(Catalog catalog, const Retention& keep,
                                        std::int64_t now_ms);

// Returns the points in the order of their arrival, which is that of their last sealed snapshot.
[[nodiscard]] std::vector<Point> points_by_arrival(const Catalog& catalog);

}  // namespace clusterd::mover

#include "clusterd/backup/mover/retention.h"

#include <algorithm>
#include <array>
#include <chrono>
#include <optional>
#include <set>

namespace clusterd::mover {
namespace {

constexpr std::size_t kRetentionRules = 6;

// Returns the numbers of the point's periods, in the order of the members of Retention. Weeks
// begin on Monday.
std::array<std::int64_t, kRetentionRules> periods_of(const Point& point, std::size_t position,
                                                     const UtcOffsets& zone) {
  const std::int64_t hour = point.time_ms / 3'600'000;
  const std::int64_t day =
      (point.time_ms + utc_offset_at(zone, ClusterTime{point.time_ms}).count()) / 86'400'000;
  const std::chrono::year_month_day date{std::chrono::sys_days(std::chrono::days(day))};
  const std::int64_t year = static_cast<int>(date.year());
  return {static_cast<std::int64_t>(position),
          hour,
          day,
          (day + 3) / 7,
          year * 12 + static_cast<unsigned>(date.month()),
          year};
}

// The progress of one rule through the points of one VM, from the newest to the oldest.
struct RuleProgress {
  std::optional<std::int64_t> period;
  std::vector<std::vector<std::size_t>> members;  // for each period so far, its points' positions
};

bool may_displace(const Point& other, const Point& point) {
  return (point.extra || !other.extra) && can_displace(other.disks, point.disks);
}

// Returns the points that expire even if only those count which may displace them.
std::set<PointKey> displaced_points(const std::vector<Point>& points, const Prune& request,
                                    const std::map<PointKey, std::int64_t>& begun_ms) {
  // Bounds the work for forged points. The points of further kinds stay.
  constexpr std::size_t kMaxKinds = 64;
  std::map<std::string, std::vector<Point>> by_vm;
  for (const Point& point : points) by_vm[point.vm].push_back(point);
  std::set<PointKey> displaced;
  for (const auto& [vm, own] : by_vm) {
    std::vector<const Point*> kinds;
    for (const Point& point : own) {
      const auto is_alike = [&](const Point* other) {
        return may_displace(*other, point) && may_displace(point, *other);
      };
      if (kinds.size() == kMaxKinds || std::ranges::any_of(kinds, is_alike)) continue;
      kinds.push_back(&point);
      std::vector<Point> rivals = own;
      std::erase_if(rivals, [&](const Point& other) { return !may_displace(other, point); });
      for (const Point& one : expired_points(rivals, request.keep, request.utc_offsets, begun_ms)) {
        if (is_alike(&one)) displaced.emplace(one.vm, one.id);
      }
    }
  }
  return displaced;
}

}  // namespace

std::vector<Point> expired_points(const std::vector<Point>& points,
                                  const std::map<std::string, Retention>& keep,
                                  const UtcOffsets& zone,
                                  const std::map<PointKey, std::int64_t>& begun_ms) {
  std::map<std::string, std::array<RuleProgress, kRetentionRules>> progress;  // by VM
  std::vector<std::size_t> candidates;
  for (std::size_t position = points.size(); position-- > 0;) {
    const Point& point = points[position];
    const auto rules = keep.find(point.vm);
    if (rules == keep.end() || rules->second.keeps_all() || !point.name.empty()) continue;
    const Retention& k = rules->second;
    const std::array counts{k.last, k.hourly, k.daily, k.weekly, k.monthly, k.yearly};
    const auto [of_vm, is_newest] = progress.try_emplace(point.vm);
    if (!is_newest) candidates.push_back(position);
    const auto periods = periods_of(point, position, zone);
    for (std::size_t rule = 0; rule < kRetentionRules; ++rule) {
      auto& [period, members] = of_vm->second[rule];
      if (period == periods[rule]) {
        members.back().push_back(position);
      } else if (members.size() < counts[rule]) {
        period = periods[rule];
        members.push_back({position});
      }
    }
  }
  std::set<std::size_t> staying;
  const auto arrival = [&](std::size_t position) { return points[position].arrived_ms; };
  const auto keep_first = [&](const std::vector<std::size_t>& members) {
    const std::size_t first = std::ranges::min(members, {}, arrival);
    staying.insert(first);
    for (const std::size_t position : members) {
      const auto begun = begun_ms.find({points[position].vm, points[position].id});
      if (begun != begun_ms.end() && begun->second <= arrival(first)) staying.insert(position);
    }
  };
  for (const auto& [vm, rules] : progress) {
    for (const RuleProgress& rule : rules) std::ranges::for_each(rule.members, keep_first);
  }
  std::vector<Point> expired;
  for (const std::size_t position : candidates) {
    if (!staying.contains(position)) expired.push_back(points[position]);
  }
  return expired;
}

Expiry plan_expiry(const Catalog& catalog, const Prune& request) {
  const auto is_young = [&](const std::string& vm, std::int64_t since_ms) {
    return since_ms > request.now_ms - request.keep.at(vm).min_age.count();
  };
  std::vector<Point> past = catalog.points;
  std::erase_if(past, [&](const Point& point) {
    return point.cluster != request.cluster || point.time_ms > request.now_ms ||
           catalog.contested.contains({point.vm, point.id});
  });
  std::map<PointKey, std::int64_t> begun_ms;
  for (const Snapshot& snapshot : catalog.snapshots) {
    if (!snapshot.sealed || snapshot.arrived_ms == 0) continue;
    const auto begun = begun_ms.try_emplace({snapshot.vm, snapshot.point}, INT64_MAX).first;
    begun->second = std::min(begun->second, snapshot.arrived_ms);
  }
  const std::set<PointKey> displaced = displaced_points(past, request, begun_ms);
  Expiry expiry;
  std::set<PointKey> expired;
  for (const Point& point : expired_points(past, request.keep, request.utc_offsets, begun_ms)) {
    if (!displaced.contains({point.vm, point.id})) continue;
    if (std::ranges::count(request.kept_points, point.id) > 0) continue;
    if (is_young(point.vm, std::max(point.time_ms, point.arrived_ms))) continue;
    expired.emplace(point.vm, point.id);
    expiry.points.push_back(point);
  }
  for (const Snapshot& snapshot : catalog.snapshots) {
    // Even an unsealed snapshot of another cluster stays, because its backup may be running.
    if (snapshot.cluster != request.cluster || !request.keep.contains(snapshot.vm)) continue;
    if (snapshot.sealed ? expired.contains({snapshot.vm, snapshot.point})
                        : !is_young(snapshot.vm, snapshot.arrived_ms)) {
      expiry.snapshots.push_back(snapshot.id);
    }
  }
  return expiry;
}

namespace {

Expiry plan_for_all_clusters(const Catalog& catalog, const Retention& keep, std::int64_t now_ms) {
  std::map<std::string, Prune> requests;  // by cluster
  for (const Snapshot& snapshot : catalog.snapshots) {
    requests[snapshot.cluster].keep[snapshot.vm] = keep;
  }
  Expiry all;
  for (auto& [cluster, request] : requests) {
    request.cluster = cluster;
    request.now_ms = now_ms;
    const Expiry part = plan_expiry(catalog, request);
    all.points.insert(all.points.end(), part.points.begin(), part.points.end());
    all.snapshots.insert(all.snapshots.end(), part.snapshots.begin(), part.snapshots.end());
  }
  return all;
}

}  // namespace

// A node can claim any time for its points, and so fill many periods at once. A point is therefore
// removed only if it has also expired by the times of arrival, which gain one period at a time.
Expiry plan_server_expiry(Catalog catalog, const Retention& keep, std::int64_t now_ms) {
  const std::vector<Point> points = catalog.points = points_by_arrival(catalog);
  for (Point& point : catalog.points) point.time_ms = point.arrived_ms;
  const Expiry by_arrival = plan_for_all_clusters(catalog, keep, now_ms);
  const std::set<std::string> snapshots(by_arrival.snapshots.begin(), by_arrival.snapshots.end());
  std::set<PointKey> expired;
  for (const Point& point : by_arrival.points) expired.emplace(point.vm, point.id);

  catalog.points = points;
  for (Point& point : catalog.points) point.time_ms = std::min(point.time_ms, point.arrived_ms);
  std::ranges::stable_sort(catalog.points, {}, &Point::time_ms);
  Expiry expiry = plan_for_all_clusters(catalog, keep, now_ms);
  std::erase_if(expiry.points, [&](const Point& one) {
    return !expired.contains({one.vm, one.id});
  });
  std::erase_if(expiry.snapshots, [&](const std::string& id) { return !snapshots.contains(id); });
  return expiry;
}

std::vector<Point> points_by_arrival(const Catalog& catalog) {
  std::map<PointKey, std::int64_t> arrivals;
  for (const Snapshot& snapshot : catalog.snapshots) {
    std::int64_t& arrival = arrivals[{snapshot.vm, snapshot.point}];
    if (snapshot.sealed) arrival = std::max(arrival, snapshot.arrived_ms);
  }
  std::vector<Point> points = catalog.points;
  for (Point& point : points) point.arrived_ms = arrivals.at({point.vm, point.id});
  std::ranges::stable_sort(points, {}, &Point::arrived_ms);
  return points;
}

}  // namespace clusterd::mover

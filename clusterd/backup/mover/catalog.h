// The restore points in a repository.
//
// A point consists of two snapshots: its data, and a seal that is written after restic has stored
// all data without an error (D2). The seal's tags name the data snapshot and describe the point.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/backup/mover/restic.h"
#include "clusterd/backup/protocol/protocol.h"

namespace clusterd::mover {

inline constexpr std::size_t kShortSnapshotId = 8;  // `restic backup` prints this many digits

// One of our snapshots. Snapshots that other programs have made are ignored everywhere.
struct Snapshot {
  std::string id;
  std::string vm;
  std::string point;
  std::string cluster;
  bool is_seal = false;
  bool sealed = false;  // it belongs to an entry of Catalog::points
  bool copied = false;  // from another repository
  std::int64_t arrived_ms = 0;  // as in Point
};

using PointKey = std::pair<std::string, std::string>;  // the VM and the id of a point

struct Catalog {
  std::vector<Point> points;  // oldest first
  std::vector<Snapshot> snapshots;
  std::optional<Failure> unreadable;  // restic has skipped a snapshot that it cannot read
  // The points with two seals or two sealed data snapshots, of which one must be forged.
  std::set<PointKey> contested = {};

  // Like select_point(). While a snapshot is unreadable, only an id selects a point, because the
  // newest point, or the newest one of a name, may be the one that is missing. A contested point
  // fails with repository_damaged.
  [[nodiscard]] Outcome<Point> select(std::string_view vm, std::string_view selector) const;
};

// Returns the time by which points are sorted. It does not follow steps of the wall clock.
[[nodiscard]] std::int64_t order_of(const Point& point);

// Return the arguments of `restic backup` that mark the two snapshots of a point.
[[nodiscard]] std::vector<std::string> data_labels(const Point& point);
[[nodiscard]] std::vector<std::string> seal_labels(const Point& point);

// Interprets the output of `restic snapshots --json`. Accepts any input.
[[nodiscard]] Outcome<Catalog> parse_catalog(std::string_view text);

// These take no lock. Each runs restic once.
[[nodiscard]] Outcome<Catalog> read_catalog(const Restic& restic);
// Fails unless every snapshot was readable. Otherwise a sealed point could appear to be unsealed.
[[nodiscard]] Outcome<Catalog> read_whole_catalog(const Restic& restic);
[[nodiscard]] Outcome<Manifest> read_manifest(const Restic& restic, const Point& point);

// Returns the manifest in `text` if it is valid and belongs to `point`.
[[nodiscard]] Outcome<Manifest> parse_manifest(std::string_view text, const Point& point);

}  // namespace clusterd::mover

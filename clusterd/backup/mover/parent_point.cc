#include "clusterd/backup/mover/parent_point.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/base/digest.h"

namespace clusterd::mover {
namespace {

// The file has two lines: a snapshot id with the digest of the second line and the point's order,
// and the manifest.
std::filesystem::path parent_cache_file(const Repository& repository, const std::string& vm) {
  return fmt::format("{}/parents/{}-{:016x}", repository.cache_dir, vm,
                     digest_of(repository.location).value);
}

bool has_bitmap_since(const Backup& backup, const std::string& point) {
  return std::any_of(backup.disks.begin(), backup.disks.end(),
                     [&](const SourceDisk& disk) { return disk.bitmaps.contains(point); });
}

}  // namespace

std::optional<ParentPoint> cached_parent(const Repository& repository, const Backup& backup) {
  std::ifstream file(parent_cache_file(repository, backup.point.vm));
  std::string snapshot;
  std::uint64_t digest = 0;
  std::int64_t order = 0;
  std::string text;
  if (!std::getline(file >> snapshot >> digest >> order >> std::ws, text) ||
      !is_safe_name(snapshot) || digest != digest_of(text).value ||
      order >= order_of(backup.point)) {
    return std::nullopt;
  }
  auto manifest = decode_manifest(text);
  if (!manifest || !has_bitmap_since(backup, manifest.value().point)) return std::nullopt;
  return ParentPoint{snapshot, std::move(manifest).value()};
}

Outcome<std::optional<ParentPoint>> stored_parent(const Restic& restic, const Catalog& catalog,
                                                  const Backup& backup) {
  const std::optional<ParentPoint> none;
  const std::vector<Point>& points = catalog.points;
  const auto point = std::find_if(points.rbegin(), points.rend(), [&](const Point& candidate) {
    return candidate.vm == backup.point.vm && has_bitmap_since(backup, candidate.id);
  });
  if (point == points.rend()) return none;
  auto manifest = read_manifest(restic, *point);
  if (const auto* failed = std::get_if<Failure>(&manifest)) {
    // A damaged point must not prevent a new one.
    if (failed->code == FailureCode::repository_damaged) return none;
    return *failed;
  }
  return std::optional(ParentPoint{point->snapshot, std::move(std::get<Manifest>(manifest))});
}

void cache_parent(const Repository& repository, ParentPoint sealed, std::int64_t order) {
  sealed.manifest.files.clear();  // they include the TPM's secrets
  const std::string text = encode_manifest(sealed.manifest);
  const std::filesystem::path path = parent_cache_file(repository, sealed.manifest.vm);
  std::error_code ignored;
  std::filesystem::create_directories(path.parent_path(), ignored);
  // The digest exposes an incomplete file.
  std::ofstream(path) << sealed.snapshot << ' ' << digest_of(text).value << ' ' << order << '\n'
                      << text << '\n';
}

}  // namespace clusterd::mover

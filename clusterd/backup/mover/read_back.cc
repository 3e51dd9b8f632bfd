#include "clusterd/backup/mover/read_back.h"

#include <fmt/core.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <filesystem>
#include <vector>

#include "clusterd/backup/mover/jobs.h"
#include "clusterd/backup/mover/mounted_point.h"
#include "clusterd/backup/mover/segment_file.h"

namespace clusterd::mover {
namespace {

constexpr std::size_t kReadBackThreads = 4;

struct StoredSegment {
  const ManifestDisk* disk = nullptr;
  std::uint64_t index = 0;
};

struct SegmentSelection {
  Stamp stamp = kEveryStamp;
  Duration limit{0};        // as in ReadData
  std::uint64_t start = 0;  // likewise
};

std::vector<StoredSegment> select_segments(const Manifest& manifest,
                                           const SegmentSelection& selection) {
  std::vector<StoredSegment> segments;
  for (const ManifestDisk& disk : manifest.disks) {
    for (std::uint64_t index = 0; index < disk.stamps.size(); ++index) {
      const Stamp stamp = disk.stamps[index];
      if (stamp == kZeroSegment) continue;
      if (selection.stamp == kEveryStamp || stamp == selection.stamp) {
        segments.push_back({&disk, index});
      }
    }
  }
  if (segments.empty()) return segments;
  const auto first = static_cast<std::ptrdiff_t>(selection.start % segments.size());
  std::rotate(segments.begin(), segments.begin() + first, segments.end());
  return segments;
}

std::optional<Failure> compare_stored(const std::string& root, const StoredSegment& segment,
                                      std::string& buffer) {
  const ManifestDisk& disk = *segment.disk;
  buffer.resize(disk.segment_length(segment.index));
  const std::string path = root + "/" + segment_path(disk.target, segment.index);
  const bool is_readable = read_segment_once(path, buffer.size(), 0, buffer) == 0;
  if (is_readable && digest_of(buffer) == disk.digests[segment.index]) return std::nullopt;
  return Failure{
      FailureCode::repository_damaged,
      fmt::format("the stored data at byte {} of {} {}", segment.index * disk.segment_size,
                  disk.target, is_readable ? "differs from that of the disk" : "is unreadable")};
}

// Returns the number of bytes that were compared.
Outcome<std::uint64_t> compare_selection(MountedPoint& point, const SegmentSelection& selection) {
  const std::vector<StoredSegment> segments = select_segments(point.content().manifest, selection);
  std::uint64_t total = 0;
  for (const StoredSegment& segment : segments) {
    total += segment.disk->segment_length(segment.index);
  }
  const auto deadline = std::chrono::steady_clock::now() + selection.limit;
  std::atomic<std::size_t> next{0};
  std::atomic<std::uint64_t> done{0};
  MountedWork work;
  work.report_bytes(done, total);
  work.tasks.assign(kReadBackThreads, [&]() -> std::optional<Failure> {
    std::string buffer;
    for (std::size_t at = next++; at < segments.size(); at = next++) {
      if (auto failure = compare_stored(point.root(), segments[at], buffer)) return failure;
      done += buffer.size();
      if (selection.limit != Duration(0) && std::chrono::steady_clock::now() > deadline) break;
    }
    return std::nullopt;
  });
  if (auto failure = point.run(work)) return std::move(*failure);
  return done.load();
}

// restic copies the index, folders and snapshots that it writes into its cache, so that cache
// proves nothing about the repository. A second one receives only downloads. It spares each job the
// download of the whole index, and never contains the data of a disk.
template <class T, class Read>
Outcome<T> read_from_repository(const Restic& restic, const Read& read) {
  const std::string cache = restic.repository().cache_dir + "/restic-downloads";
  Outcome<T> outcome = read(restic.with_cache(cache));
  const auto* failure = std::get_if<Failure>(&outcome);
  if (failure == nullptr || !is_about_content(*failure)) return outcome;
  // The cache may be at fault, or may have kept a file that was repaired since.
  outcome = read(restic.with_cache(""));
  if (!std::holds_alternative<Failure>(outcome)) {
    std::error_code ignored;  // a cache that stays causes only another repetition
    std::filesystem::remove_all(cache, ignored);
  }
  return outcome;
}

}  // namespace

Outcome<Manifest> read_back_unsealed(const Restic& restic, const Point& point, Stamp stamp) {
  return read_from_repository<Manifest>(restic, [&](const Restic& reader) -> Outcome<Manifest> {
    auto opened = MountedPoint::open_unsealed(reader, point);
    if (auto* failure = std::get_if<Failure>(&opened)) return std::move(*failure);
    auto& mounted = std::get<MountedPoint>(opened);
    auto compared = compare_selection(mounted, {.stamp = stamp});
    if (auto* failure = std::get_if<Failure>(&compared)) return std::move(*failure);
    return mounted.content().manifest;
  });
}

Reply perform(const Restic& restic, const ReadData& request) {
  const auto read = [&](const Restic& reader) -> Outcome<DataRead> {
    auto opened = MountedPoint::open(reader, request.vm, request.point);
    if (auto* failure = std::get_if<Failure>(&opened)) return std::move(*failure);
    auto& mounted = std::get<MountedPoint>(opened);
    auto compared =
        compare_selection(mounted, {.limit = Duration(request.limit_ms), .start = request.start});
    if (auto* failure = std::get_if<Failure>(&compared)) return std::move(*failure);
    DataRead reply{mounted.content().point.id, std::get<std::uint64_t>(compared)};
    for (const ManifestDisk& disk : mounted.content().manifest.disks) {
      reply.total += disk.data_bytes();
    }
    return reply;
  };
  return std::visit([](auto outcome) -> Reply { return outcome; },
                    read_from_repository<DataRead>(restic, read));
}

}  // namespace clusterd::mover

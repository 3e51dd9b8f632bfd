// Stores a capture in the repository, and seals it (D2).
#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <random>
#include <set>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/disk_comparison.h"
#include "clusterd/backup/mover/jobs.h"
#include "clusterd/backup/mover/parent_point.h"
#include "clusterd/backup/mover/read_back.h"
#include "clusterd/backup/mover/segment_files.h"
#include "clusterd/base/uuid.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::mover {
namespace {

// A backup that has more to compare first checks that it can reach its repository.
constexpr std::uint64_t kShortComparison = 256U << 20;

// Returns the current second with random nanoseconds, so that a clock that was set back does not
// repeat the stamp of another backup.
Stamp new_stamp() {
  using namespace std::chrono;
  const auto now = duration_cast<seconds>(system_clock::now().time_since_epoch());
  std::random_device random;
  return now.count() * 1'000'000'000 + random() % 999'999'999 + 1;
}

bool is_valid_point(const Point& point) {
  return is_safe_name(point.id) && Uuid::parse(point.vm) && point.time_ms >= 0 &&
         std::ranges::all_of(point.disks, is_safe_name, &PointDisk::target);
}

// Returns an order that sorts `point` after the VM's other points. The time of a rebuilt cluster
// may be behind that of the cluster which has made them.
std::int64_t order_as_newest(const Point& point, const Catalog& catalog) {
  std::int64_t order = order_of(point);
  for (const Point& other : catalog.points) {
    if (other.vm != point.vm) continue;
    order = std::max(order, std::min<std::int64_t>(order_of(other), INT64_MAX - 1) + 1);
  }
  return order;
}

// One attempt to store a capture with a given parent.
class BackupRun {
 public:
  BackupRun(const Restic& restic, const Backup& request, std::vector<block::NbdSource>& sources,
            std::atomic<bool>& stop)
      : restic_(restic), request_(request), sources_(sources), stop_(stop) {}

  // Returns the point, which is not sealed yet.
  Outcome<BackedUp> store(const std::optional<ParentPoint>& parent) {
    manifest_ = {request_.point.id, request_.point.vm, request_.point.vm_name, {}, request_.files};
    manifest_.time = {order_of(request_.point)};
    reply_ = {request_.point, parent ? parent->manifest.point : "", {}};
    reply_.point.size = 0;
    inherited_.clear();
    stop_ = false;
    for (std::size_t i = 0; i < sources_.size(); ++i) {
      if (auto failure = add_disk(request_.disks[i], sources_[i], parent)) return *failure;
    }
    if (auto failure = parent ? compare(parent->manifest) : std::nullopt) return *failure;
    reply_.difference = manifest_.difference = difference_;
    if (auto failure = run_restic(parent)) return *failure;
    return reply_;
  }

  bool had_parent() const { return !reply_.parent.empty(); }

 private:
  void list_disk(const ManifestDisk& disk) {
    PointDisks& disks = reply_.point.disks;
    const auto given = std::ranges::find_if(disks, [&](const PointDisk& one) {
      return one.state == PointDiskState::stored && one.target == disk.target;
    });
    (given != disks.end() ? *given : disks.emplace_back(PointDisk{{}, disk.target})).size =
        disk.size;
    reply_.point.size += disk.size;
  }

  // Adds the disk to the manifest, with the parent's stamps for the segments that are unchanged.
  std::optional<Failure> add_disk(const SourceDisk& disk, block::NbdSource& source,
                                  const std::optional<ParentPoint>& parent) {
    ManifestDisk& now = manifest_.disks.emplace_back(
        ManifestDisk{disk.target, source.size(), segment_size_for(source.size()), {}});
    now.stamps.resize(segment_count(now.size, now.segment_size));
    now.digests.resize(now.stamps.size());
    list_disk(now);
    // A bitmap is named after a point and a target, and is in the image that had this target then.
    // A disk that has taken the target of another one therefore has no bitmap for it.
    const ManifestDisk* before = parent ? parent->manifest.find_disk(disk.target) : nullptr;
    const auto bitmap = parent ? disk.bitmaps.find(parent->manifest.point) : disk.bitmaps.end();
    Result<std::vector<bool>> dirty = std::vector<bool>(now.stamps.size(), true);
    if (!disk.bitmaps.empty() && before == nullptr) {
      reply_.full_reads[disk.target] = FullRead::no_parent;
    } else if (bitmap == disk.bitmaps.end() || !source.has_bitmap(bitmap->second)) {
      reply_.full_reads[disk.target] = FullRead::no_bitmap;
    } else if (before->size != now.size) {
      reply_.full_reads[disk.target] = FullRead::resized;
    } else {
      now.stamps = before->stamps;
      now.digests = before->digests;
      dirty = source.dirty_segments(bitmap->second, now.segment_size);
    }
    if (!dirty) return source_failure(dirty.error());
    const auto zero = source.zero_segments(dirty.value(), now.segment_size);
    if (!zero) return source_failure(zero.error());
    for (std::size_t i = 0; i < now.stamps.size(); ++i) {
      if (!dirty.value()[i]) continue;
      now.stamps[i] = zero.value()[i] ? kZeroSegment : stamp_;
      now.digests[i] = {};
    }
    inherited_.emplace_back(dirty.value()).flip();
    return std::nullopt;
  }

  // Returns the length of the segments that restic has to read.
  std::uint64_t new_bytes() const {
    std::uint64_t bytes = 0;
    for (const ManifestDisk& disk : manifest_.disks) {
      for (std::uint64_t i = 0; i < disk.stamps.size(); ++i) {
        if (disk.stamps[i] == stamp_) bytes += disk.segment_length(i);
      }
    }
    return bytes;
  }

  // Compares the unchanged segments that are due, and marks those that differ as new.
  std::optional<Failure> compare(const Manifest& parent) {
    const ComparedPoint point{parent.point, parent.time, parent.difference.has_value()};
    const auto is_due = [&](std::uint64_t index) {
      return is_comparison_due(request_.comparison, point, manifest_.time, index);
    };
    DiskComparison comparison(manifest_, stamp_, sources_, inherited_);
    if (comparison.pending_bytes(is_due) > kShortComparison) {
      const auto opened = restic_.run({.arguments = {"cat", "config", "--no-lock"}});
      if (const auto* failed = std::get_if<Failure>(&opened)) return *failed;
    }
    if (auto failure = comparison.run(is_due, new_bytes())) return failure;
    reply_.bytes_compared = comparison.bytes_read();
    if (has_unreported_difference(request_.comparison, point)) difference_ = parent.difference;
    if (comparison.difference()) difference_ = comparison.difference();
    return std::nullopt;
  }

  std::optional<Failure> run_restic(const std::optional<ParentPoint>& parent) {
    const std::uint64_t compared = reply_.bytes_compared;
    const std::uint64_t to_read = new_bytes();
    SegmentFiles files(manifest_, stamp_, sources_, stop_);
    ResticCall call{.arguments = data_labels(request_.point),
                    .directory = fmt::format("{}/point", kPrivateDirectory)};
    if (auto failure = files.mount(call.directory)) return failure;
    call.arguments.insert(call.arguments.begin(),
                          {"backup", "--json", "--quiet", "--ignore-inode", "--ignore-ctime",
                           parent ? "--parent=" + parent->snapshot : "--force", "."});
    nlohmann::json summary = nlohmann::json::object();
    call.on_line = [&](std::string_view line) {
      auto message = nlohmann::json::parse(line, nullptr, false);
      if (message.is_object() && message["message_type"] == "summary") summary = std::move(message);
    };
    call.supervise = [&] {
      const std::uint64_t done = files.bytes_read();
      send_progress({compared + done, compared + std::max(done, to_read)});
      return files.failure();
    };
    const auto outcome = restic_.run(call);
    // restic reads an unchanged segment only if the repository has lost its data.
    if (const auto found = files.difference(); found && parent) {
      difference_ = found;
      return Failure{FailureCode::repository_damaged, "the parent lacks some of its data"};
    }
    if (auto failure = call.supervise()) return failure;
    if (const auto* failed = std::get_if<Failure>(&outcome)) return *failed;
    if (summary["total_files_processed"] != files.file_count() ||
        summary["total_bytes_processed"] != files.total_size() || files.bytes_read() < to_read ||
        !summary["snapshot_id"].is_string() || !summary["data_added"].is_number_unsigned()) {
      return Failure{FailureCode::internal,
                     "restic has not stored all files of the restore point: " + summary.dump()};
    }
    reply_.point.snapshot = summary["snapshot_id"].get<std::string>();
    reply_.point.bytes_added = summary["data_added"].get<std::uint64_t>();
    reply_.point.bytes_read = compared + files.bytes_read();
    for (const ManifestDisk& disk : manifest_.disks) reply_.data_bytes += disk.data_bytes();
    // An unchanged segment that restic has stored again keeps its old stamp.
    const bool has_repaired = files.bytes_read() > to_read;
    reply_.stamp = has_repaired ? kEveryStamp : stamp_;
    reply_.new_bytes = has_repaired ? reply_.data_bytes : to_read;
    return std::nullopt;
  }

  const Restic& restic_;
  const Backup& request_;
  std::vector<block::NbdSource>& sources_;
  std::atomic<bool>& stop_;
  const Stamp stamp_ = new_stamp();
  Manifest manifest_;
  BackedUp reply_;
  std::vector<std::vector<bool>> inherited_;  // by disk, the segments that no bitmap has marked
  std::optional<DiskDifference> difference_;  // an attempt inherits it from the earlier ones
};

}  // namespace

Reply perform(const Restic& restic, const Backup& request) {
  if (!is_valid_point(request.point)) return Failure{FailureCode::internal, "invalid point"};
  std::atomic<bool> stop{false};
  std::vector<block::NbdSource> sources;
  std::set<std::string> targets;
  // The source times out first, so that a hung disk is not reported as a stalled repository.
  const Duration timeout = Duration(restic.repository().stall_timeout_ms) * 3 / 4;
  for (const SourceDisk& disk : request.disks) {
    if (!is_safe_name(disk.target) || !targets.insert(disk.target).second) {
      return Failure{FailureCode::internal, "a disk has an invalid or repeated target"};
    }
    auto source = block::NbdSource::connect(disk, timeout, [&stop] { return stop || cancelled(); });
    if (!source) return source_failure(source.error());
    sources.push_back(std::move(source).value());
  }

  BackupRun run(restic, request, sources, stop);
  Catalog catalog;  // stays empty if the cache has the parent
  Outcome<BackedUp> stored = Failure{FailureCode::point_missing, ""};
  if (const auto parent = cached_parent(restic.repository(), request)) stored = run.store(parent);
  if (const auto* failed = std::get_if<Failure>(&stored);
      failed != nullptr && failed->code == FailureCode::point_missing) {
    auto listed = read_catalog(restic);
    if (const auto* unlisted = std::get_if<Failure>(&listed)) {
      // Damaged points must not prevent a new one.
      if (unlisted->code != FailureCode::repository_damaged) return *unlisted;
    } else {
      catalog = std::move(std::get<Catalog>(listed));
    }
    const auto parent = stored_parent(restic, catalog, request);
    if (const auto* no_parent = std::get_if<Failure>(&parent)) return *no_parent;
    stored = run.store(std::get<0>(parent));
  }
  // A damaged parent would otherwise fail every later backup, because its bitmap stays.
  if (const auto* failed = std::get_if<Failure>(&stored);
      failed != nullptr && failed->code == FailureCode::repository_damaged && run.had_parent()) {
    stored = run.store(std::nullopt);
  }
  if (const auto* failed = std::get_if<Failure>(&stored)) return *failed;
  BackedUp& reply = std::get<BackedUp>(stored);
  reply.point.order = order_as_newest(reply.point, catalog);
  if (!request.seal) return reply;
  const Reply sealed = perform(restic, Seal{reply.point, reply.stamp, true});
  return std::holds_alternative<Failure>(sealed) ? sealed : reply;
}

Reply perform(const Restic& restic, const Seal& request) {
  if (!is_valid_point(request.point) || !is_safe_name(request.point.snapshot)) {
    return Failure{FailureCode::internal, "invalid point"};
  }
  // Without a seal, the data is no parent, no prune counts it, and no restore selects it.
  auto read = read_back_unsealed(restic, request.point, request.stamp);
  if (auto* failed = std::get_if<Failure>(&read)) {
    failed->message = "cannot read the new point back: " + failed->message;
    return *failed;
  }
  ResticCall call{.arguments = seal_labels(request.point), .input = request.point.snapshot + "\n"};
  // --force avoids the search for a parent snapshot.
  call.arguments.insert(call.arguments.begin(),
                        {"backup", "--quiet", "--force", "--stdin", "--stdin-filename=seal"});
  const auto outcome = restic.run(call);
  if (const auto* failed = std::get_if<Failure>(&outcome)) return *failed;
  if (request.has_bitmaps) {
    cache_parent(restic.repository(), {request.point.snapshot, std::move(std::get<Manifest>(read))},
                 request.point.order);
  }
  return Done{};
}

}  // namespace clusterd::mover

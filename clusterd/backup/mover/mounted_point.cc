#include "clusterd/backup/mover/mounted_point.h"

#include <fmt/core.h>
#include <sys/stat.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <system_error>
#include <thread>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"

namespace clusterd::mover {
namespace {

constexpr Duration kMountPoll{10};
constexpr std::size_t kMountMessageLimit = 4096;
constexpr std::uintmax_t kMountedManifestLimit = 512U << 20;

// A restic that was killed leaves its mount behind, so no directory is used twice.
std::string new_mount_directory() {
  static unsigned count = 0;
  return fmt::format("{}/repository{}", kPrivateDirectory, ++count);
}

std::string snapshot_directory(const std::string& mount, const Point& point) {
  return mount + "/ids/" + point.snapshot;
}

Outcome<Manifest> read_mounted_manifest(const std::string& mount, const Point& point) {
  const std::string path = snapshot_directory(mount, point) + "/" + kManifestFile;
  std::error_code error;
  const std::uintmax_t size = std::filesystem::file_size(path, error);
  if (!error && size <= kMountedManifestLimit) {
    std::string text(size, '\0');
    if (std::ifstream(path).read(text.data(), static_cast<std::streamsize>(size))) {
      return parse_manifest(text, point);
    }
  }
  return Failure{FailureCode::repository_damaged,
                 "cannot read the manifest of the restore point " + point.id};
}

Failure mount_stalled(Duration timeout) {
  return {FailureCode::repository_stalled,
          fmt::format("the repository or a disk has not responded for {} ms", timeout.count())};
}

}  // namespace

void MountedWork::report_bytes(const std::atomic<std::uint64_t>& done, std::uint64_t total) {
  progress = [&done, total] {
    const std::uint64_t bytes = done;
    if (bytes < total) send_progress({bytes, total});
    return bytes;
  };
}

Outcome<MountedPoint> MountedPoint::start(const Restic& restic, std::vector<std::string> options) {
  const std::string directory = new_mount_directory();
  ::mkdir(directory.c_str(), 0700);  // restic reports a missing directory
  options.insert(options.begin(), {"mount", "--no-lock"});
  options.push_back(directory);
  auto started = restic.start(options);
  if (auto* failure = std::get_if<Failure>(&started)) return std::move(*failure);
  return MountedPoint(restic, directory, std::move(std::get<ChildProcess>(started)));
}

Outcome<MountedPoint> MountedPoint::open(const Restic& restic, const std::string& vm,
                                         const std::string& selector) {
  // The two runs of restic overlap, because each spends half a second on deriving the key.
  auto started = start(restic, {"--path-template", "ids/%I"});
  if (std::holds_alternative<Failure>(started)) return started;
  auto& mounted = std::get<MountedPoint>(started);
  auto catalog = read_catalog(restic);
  if (auto* failure = std::get_if<Failure>(&catalog)) return std::move(*failure);
  auto point = std::get<Catalog>(catalog).select(vm, selector);
  if (auto* failure = std::get_if<Failure>(&point)) return std::move(*failure);
  mounted.points_ = std::move(std::get<Catalog>(catalog).points);
  if (auto failure = mounted.load(std::move(std::get<Point>(point)))) return std::move(*failure);
  return started;
}

Outcome<MountedPoint> MountedPoint::reopen(const Restic& restic, const std::string& vm,
                                           const std::string& id, const std::string& snapshot) {
  if (is_safe_name(snapshot)) {
    auto started = start(restic, {"--path-template", "ids/%I"});
    if (std::holds_alternative<Failure>(started)) return started;
    auto failure = std::get<MountedPoint>(started).load({.id = id, .vm = vm, .snapshot = snapshot});
    if (!failure) return started;
    if (!is_about_content(*failure)) return std::move(*failure);
  }
  return open(restic, vm, id);
}

Outcome<MountedPoint> MountedPoint::open_unsealed(const Restic& restic, Point point) {
  auto started = start(restic, {"--path-template", "ids/%i", "--tag", "point=" + point.id});
  if (std::holds_alternative<Failure>(started)) return started;
  point.snapshot.resize(kShortSnapshotId);
  if (auto failure = std::get<MountedPoint>(started).load(std::move(point))) return *failure;
  return started;
}

std::optional<Failure> MountedPoint::load(Point point) {
  content_.point = std::move(point);
  if (auto failure = await_mount()) return failure;
  const auto read = [&]() -> std::optional<Failure> {
    auto manifest = read_mounted_manifest(directory_, content_.point);
    if (auto* failure = std::get_if<Failure>(&manifest)) return std::move(*failure);
    content_.manifest = std::move(std::get<Manifest>(manifest));
    return std::nullopt;
  };
  return run({.tasks = {read}});
}

std::optional<Failure> MountedPoint::await_mount() {
  const Duration timeout(restic_.repository().stall_timeout_ms);
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  // The table of mounts is used, because an access to the mount itself can block.
  const std::string entry = " " + directory_ + " ";
  while (std::chrono::steady_clock::now() < deadline) {
    std::ifstream mounts("/proc/self/mountinfo");
    for (std::string line; std::getline(mounts, line);) {
      if (line.find(entry) != std::string::npos) return std::nullopt;
    }
    if (auto failure = supervise(kMountPoll)) return failure;
  }
  return explain(mount_stalled(timeout));
}

std::string MountedPoint::root() const {
  return snapshot_directory(directory_, content_.point);
}

std::optional<Manifest> MountedPoint::manifest_of(const std::string& point) const {
  if (point == content_.point.id) return content_.manifest;
  for (const Point& other : points_) {
    if (other.id != point || other.vm != content_.point.vm) continue;
    auto manifest = read_mounted_manifest(directory_, other);
    if (auto* found = std::get_if<Manifest>(&manifest)) return std::move(*found);
  }
  return std::nullopt;
}

std::optional<Failure> MountedPoint::supervise(Duration timeout) {
  const auto ended = process_.wait(timeout, [&](std::string_view bytes) {
    messages_ += bytes;
    if (messages_.size() > kMountMessageLimit) {
      messages_.erase(0, messages_.size() - kMountMessageLimit);
    }
  });
  if (cancelled()) return Failure{FailureCode::cancelled, "the job was cancelled"};
  if (ended && ended->by_signal) return Failure{FailureCode::died, "restic was ended by a signal"};
  if (ended || process_.exit_fd() < 0) return restic_.failure_from(messages_);
  return std::nullopt;
}

Failure MountedPoint::explain(Failure failure) const {
  const bool is_symptom = failure.code == FailureCode::repository_damaged ||
                          failure.code == FailureCode::repository_stalled;
  if (!is_symptom) return failure;
  Failure cause = restic_.failure_from(messages_);
  return cause.code == FailureCode::internal ? failure : cause;
}

std::optional<Failure> MountedPoint::run(const MountedWork& work) {
  std::mutex mutex;
  std::optional<Failure> first;  // guarded by `mutex`, as is `running`
  std::size_t running = work.tasks.size();
  const auto record = [&](std::optional<Failure> failure, std::size_t ended) {
    const std::lock_guard lock(mutex);
    if (!first) first = std::move(failure);
    running -= ended;
    return !first && running > 0;
  };
  std::vector<std::thread> threads;
  for (const auto& task : work.tasks) threads.emplace_back([&] { record(task(), 1); });
  const Duration timeout(restic_.repository().stall_timeout_ms);
  auto advanced = std::chrono::steady_clock::now();
  for (std::uint64_t done = 0; record(supervise(kMountPoll), 0);) {
    const auto now = std::chrono::steady_clock::now();
    if (const std::uint64_t next = work.progress(); std::exchange(done, next) != next) {
      advanced = now;
    }
    if (now - advanced > timeout) record(mount_stalled(timeout), 0);
  }
  if (const std::lock_guard lock(mutex); first) {
    process_.end(Duration(1000));
    work.interrupt();
  }
  for (std::thread& thread : threads) thread.join();
  return first ? std::optional(explain(*first)) : std::nullopt;
}

}  // namespace clusterd::mover

// MountedPoint: the files of a restore point, through `restic mount`.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/backup/mover/restic.h"
#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/os/child_process.h"

namespace clusterd::mover {

// Work that reads the mount, and may therefore block for as long as the repository does.
struct MountedWork {
  std::vector<std::function<std::optional<Failure>()>> tasks;  // each gets a thread
  std::function<std::uint64_t()> progress = [] {
    return 0;
  };                                        // polled; a constant value is a stall
  std::function<void()> interrupt = [] {};  // makes the tasks return after a failure

  // Sets `progress` to poll `done`, which must outlive the work, and to send it to the caller.
  void report_bytes(const std::atomic<std::uint64_t>& done, std::uint64_t total);
};

class MountedPoint {
 public:
  // Mounts the repository below kPrivateDirectory, without a lock, and reads the manifest of the
  // point that select_point() finds. `restic` must outlive the result. Call it on the main thread.
  [[nodiscard]] static Outcome<MountedPoint> open(const Restic& restic, const std::string& vm,
                                                  const std::string& selector);
  // Like open(), for the point `id` that an earlier request has found in `snapshot`. It saves the
  // run of restic that lists the catalog, so manifest_of() may find no other point. If `snapshot`
  // is empty or does not have that point, it calls open().
  [[nodiscard]] static Outcome<MountedPoint> reopen(const Restic& restic, const std::string& vm,
                                                    const std::string& id,
                                                    const std::string& snapshot);
  // Like open(), for a point whose data a Backup has just stored.
  [[nodiscard]] static Outcome<MountedPoint> open_unsealed(const Restic& restic, Point point);

  [[nodiscard]] const PointContent& content() const { return content_; }
  // Returns the directory that has the manifest and the segments.
  [[nodiscard]] std::string root() const;
  // Returns the manifest of another point of the same VM, or nullopt if there is no readable one.
  // It reads the mount, so call it in a task.
  [[nodiscard]] std::optional<Manifest> manifest_of(const std::string& point) const;

  // Runs the tasks and returns the first failure. After a failure, a cancellation or a stall, it
  // ends restic, so that the mount is unusable. A task reports a failed read as repository_damaged,
  // which is replaced by the cause that restic has printed, if there is one.
  [[nodiscard]] std::optional<Failure> run(const MountedWork& work);
  // Waits for up to `timeout`, and returns a failure if restic has ended or the job is cancelled.
  [[nodiscard]] std::optional<Failure> supervise(Duration timeout);

 private:
  MountedPoint(const Restic& restic, std::string directory, ChildProcess process)
      : restic_(restic), directory_(std::move(directory)), process_(std::move(process)) {}
  [[nodiscard]] static Outcome<MountedPoint> start(const Restic& restic,
                                                   std::vector<std::string> options);
  [[nodiscard]] std::optional<Failure> load(Point point);
  [[nodiscard]] std::optional<Failure> await_mount();
  [[nodiscard]] Failure explain(Failure failure) const;

  const Restic& restic_;
  std::string directory_;  // of the mount
  ChildProcess process_;
  std::string messages_;  // the end of restic's output
  std::vector<Point> points_;
  PointContent content_;
};

}  // namespace clusterd::mover

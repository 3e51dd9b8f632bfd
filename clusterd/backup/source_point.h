// SourcePoint: the restore point that a restore reads, and the server from which the guest of an
// instant restore reads it. Every call can block on the repository.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/backup/instant_server.h"
#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/model/data/backup.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Each step of a restore returns the job's result if it has failed, and otherwise nullopt.
using RestoreFailure = std::optional<BackupResult>;
using Destinations = std::vector<block::Destination>;

template <class T>
[[nodiscard]] RestoreFailure failure_of(const Result<T>& done,
                                        BackupError error = BackupError::disk_failed) {
  return done ? RestoreFailure() : failed_job(error, done.error().message);
}

class SourcePoint {
 public:
  // From the server, the manifest comes without a second mount.
  enum class Access : std::uint8_t { direct, served };

  // The arguments must outlive this object. Precondition: `request.restore` is set.
  SourcePoint(block::JobContext& context, const RunBackupJob& request);

  // Reads the manifest for the domain `xml`. Fails if the point lacks one of `disks`.
  [[nodiscard]] RestoreFailure open(Access access, const std::string& xml,
                                    const Destinations& disks);

  // Returns the target that the disk has in the point.
  [[nodiscard]] const std::string& saved_as(const block::Destination& disk) const;
  // The next five need open(), and only take its disks.
  [[nodiscard]] const mover::PointContent& content() const { return content_; }
  [[nodiscard]] std::uint64_t size_of(const block::Destination& disk) const;
  // Returns the space that a new image with the disk's data takes.
  [[nodiscard]] std::uint64_t space_for(const block::Destination& disk) const;
  // Reads all data of `disks`, and writes nothing.
  [[nodiscard]] mover::Outcome<mover::Verified> verify(const Destinations& disks) const;
  // `targets` has one entry for each of `disks`, in the same order.
  [[nodiscard]] RestoreFailure copy_to(const block::JobContext& context, const Destinations& disks,
                                       std::vector<mover::TargetDisk> targets);
  // Returns the sums of all calls of copy_to().
  [[nodiscard]] const mover::Restored& copied() const { return copied_; }

  [[nodiscard]] const mover::Repository& repository() const { return repository_; }
  [[nodiscard]] const InstantServer& server() const { return server_; }
  // Restarts the server if it has died, because the guest's reads fail meanwhile.
  void keep_serving() const;
  // Stops the server. The next start of the guest uses the declared disks.
  void release() const;

 private:
  block::JobContext& context_;
  const BackupSubject& vm_;
  const RestoreOrder& order_;
  const mover::Repository repository_;
  const InstantServer server_;
  mover::Serve serve_;
  mover::PointContent content_;
  mover::Restored copied_;
};

}  // namespace clusterd::backup

// DiskClaims decides which files and devices belong to the replica of a VM, and keeps their content
// when a disk belongs in another place. Every call can block on the storage.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>

#include "clusterd/site/journal/replica_disks.h"
#include "clusterd/site/journal/replica_job.h"

namespace clusterd::site {

// The error for a disk that recovery points need. `journal` is the path of their journal.
[[nodiscard]] Error missing_replica_disk(const std::string& location, const std::string& journal);

// Returns whether one of a domain's `devices` is a read-only or transient disk at `claim`.
[[nodiscard]] bool is_only_read(const Signatures& devices, const DiskClaim& claim);

class DiskClaims {
 public:
  // `job` must outlive the object.
  explicit DiskClaims(const ReplicaJob& job)
      : context_(job.context),
        plan_(job.plan),
        plan_name_(job.plan_name),
        journal_(job.journal),
        path_(job.journal_path()) {}

  // Creates or reuses `disk` for the disk `id`, whose content is not needed, and claims it. Fails
  // if the location has foreign data, or the content of another disk that cannot be moved aside.
  [[nodiscard]] Status provide(const std::string& id, const ReplicaDisk& disk,
                               std::uint64_t size) const;

  // Moves the content of each claimed disk to the location that `placed` gives for it.
  // The former disk stays claimed until the new one is complete, so no failure or interruption
  // costs a recovery point (D2). No delta may be applied meanwhile.
  [[nodiscard]] Status follow(const ReplicaDisks& placed) const;

  // Gives up the disks whose replica is not needed, except those in `awaited` and precious ones.
  // At the recovery site, their files are removed.
  [[nodiscard]] Status release_unused(const std::set<std::string>& awaited) const;

  // Renames the replica of the disk `id`, which keeps its points. Fails unless it is a file at the
  // recovery site, and leaves it in place then.
  [[nodiscard]] Status move_aside(const std::string& id) const;

  // Fails if the claim cannot be described, for example because libvirt lacks its secret.
  [[nodiscard]] Result<ReplicaDisk> open(const DiskClaim& claim) const;

 private:
  [[nodiscard]] Status prepare(const std::string& id, const ReplicaDisk& disk, std::uint64_t size,
                               const std::function<Status()>& claim) const;
  [[nodiscard]] Status assign(const std::string& id, const DiskClaim& claim) const;
  [[nodiscard]] Status move(const std::string& id, const ReplicaDisk& to) const;
  [[nodiscard]] Status give_up(const std::string& id) const;
  [[nodiscard]] Status copy(const std::string& id, const ReplicaDisk& from,
                            const ReplicaDisk& to) const;
  [[nodiscard]] Status remove_spare_files() const;

  const block::JobContext& context_;
  const KeptPlan& plan_;
  const std::string& plan_name_;
  const SharedJournal& journal_;
  const std::string path_;  // of the journal
};

}  // namespace clusterd::site

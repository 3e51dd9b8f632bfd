// Whether a journal fits the cluster state and the VM's disks, which points it keeps, and which of
// them an activation uses.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/site/journal/rules/journal_content.h"

namespace clusterd::site {

using PlacedDisks = std::map<std::string, DiskClaim>;  // where the disks of a point belong

// Returns whether the journal was begun when the disks of `vm` last became a replica. The term
// alone does not show that, because the generations begin again when a deleted plan is declared
// again.
[[nodiscard]] bool is_journal_of(const ReplicaRecord& record, const KeptVm& vm);
// Returns whether the journal is neither that of `vm` nor an earlier one, and so must not be used.
[[nodiscard]] bool is_later_journal(const ReplicaRecord& record, const KeptVm& vm);
// Returns whether the cluster state has a recovery point of the VM that is in a journal.
[[nodiscard]] bool has_journal_point(const KeptVm& vm);

// Returns whether a VM outside of the plan writes this disk.
[[nodiscard]] bool is_foreign_disk(const KeptPlan& plan, const DiskClaim& disk);

// Returns whether a journal of the current term must begin again, because its deltas no longer fit
// the disks.
[[nodiscard]] bool must_begin_again(const JournalContent& content, const PlacedDisks& placed);

// Returns the number of the first point from which on none has one of the disks `lost`.
// Precondition: the newest point has none of them.
[[nodiscard]] std::uint64_t first_point_without(const JournalContent& content,
                                                const std::set<std::string>& lost);

// Returns whether the point `number` was superseded less than `min_age` before `now`, or not at
// all. Only this site's clock counts, so the other site cannot shorten that time (V8).
[[nodiscard]] bool is_too_young(const JournalContent& content, std::uint64_t number,
                                Duration min_age, ClusterTime now);

// Returns the number of the oldest point that the journal should keep, which is at least
// JournalContent::first(). With `shrinks`, the older half of the history gives way. A point that is
// too young never does, nor does the one that is kept for a missing disk (V11).
[[nodiscard]] std::uint64_t oldest_to_keep(const JournalContent& content, const KeptPlan& plan,
                                           ClusterTime now, bool shrinks);
// Like oldest_to_keep() with `shrinks`, for a journal that is full. The point that is kept for a
// missing disk gives way if no other one can, because a guest could otherwise end its replication.
// The replica of that disk stays; see needs_replica().
[[nodiscard]] std::uint64_t oldest_without_room(const JournalContent& content, const KeptPlan& plan,
                                                ClusterTime now);

// Returns the number of the point that the activation `task` gives to the VM. Fails if there is no
// such point, or if a switchover would lose writes. Activated disks keep their point.
[[nodiscard]] Result<std::uint64_t> select_point(const JournalContent& content,
                                                 const RunReplicationTask& task);

// Returns the bytes of data in the deltas that lead from the disks to the later point `number`.
[[nodiscard]] std::uint64_t unapplied_bytes(const JournalContent& content, std::uint64_t number);

struct ImageSpace {
  std::uint64_t size = 0;       // bytes of the disk, as the guest sees it
  std::uint64_t allocated = 0;  // bytes that its file occupies
  std::uint64_t free = 0;       // bytes in the file system
};
enum class DiskRoom : std::uint8_t { ample, doubtful, lacking };
// Estimates whether `bytes` of deltas fit into an image, if `sharing` VMs each write as much.
[[nodiscard]] DiskRoom estimate_room(const ImageSpace& image, std::uint64_t bytes,
                                     std::size_t sharing);

}  // namespace clusterd::site

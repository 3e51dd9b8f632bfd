// The jobs of clusterd-mover, one for each request. protocol.h describes what they do.
#pragma once

#include "clusterd/backup/mover/restic.h"
#include "clusterd/backup/protocol/protocol.h"

namespace clusterd::mover {

// Returns whether restic may have failed because of what it has read.
[[nodiscard]] inline bool is_about_content(const Failure& failure) {
  return failure.code == FailureCode::repository_damaged ||
         failure.code == FailureCode::point_missing || failure.code == FailureCode::internal;
}

[[nodiscard]] Reply perform(const Restic& restic, const Backup& request);
[[nodiscard]] Reply perform(const Restic& restic, const Seal& request);

[[nodiscard]] Reply perform(const Restic& restic, const Initialize& request);
[[nodiscard]] Reply perform(const Restic& restic, const SetPassword& request);
[[nodiscard]] Reply perform(const Restic& restic, const List& request);
[[nodiscard]] Reply perform(const Restic& restic, const ReadPoint& request);
[[nodiscard]] Reply perform(const Restic& restic, const Delete& request);
[[nodiscard]] Reply perform(const Restic& restic, const Prune& request);
[[nodiscard]] Reply perform(const Restic& restic, const Check& request);
[[nodiscard]] Reply perform(const Restic& restic, const Copy& request);
[[nodiscard]] Reply perform(const Restic& restic, const Unlock& request);
[[nodiscard]] Reply perform(const Restic& restic, const CountBlobs& request);
[[nodiscard]] Reply perform(const Restic& restic, const CheckAccess& request);
[[nodiscard]] Reply perform(const Restic& restic, const ProbeAppendOnly& request);

[[nodiscard]] Reply perform(const Restic& restic, const ServerPrune& request);
[[nodiscard]] Reply perform(const Restic& restic, const Quarantine& request);

[[nodiscard]] Reply perform(const Restic& restic, const Serve& request);
[[nodiscard]] Reply perform(const Restic& restic, const ReadChanges& request);
[[nodiscard]] Reply perform(const Restic& restic, const Restore& request);
[[nodiscard]] Reply perform(const Restic& restic, const Verify& request);
[[nodiscard]] Reply perform(const Restic& restic, const ReadData& request);

// Removes the snapshots with these ids, and then the data that no snapshot uses.
[[nodiscard]] std::optional<Failure> prune_snapshots(const Restic& restic,
                                                     const std::vector<std::string>& ids);

// Returns the failure with `removed_nothing` set.
[[nodiscard]] Failure before_removal(Failure failure);

}  // namespace clusterd::mover

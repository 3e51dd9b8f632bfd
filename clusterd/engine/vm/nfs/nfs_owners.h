// Decides which NFS client owners are released, and records the results (protocol rule R43).
#pragma once

#include <cstddef>
#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Beyond these limits, the oldest entry of NfsState is dropped.
inline constexpr std::size_t kMaxNfsReleases = 256;
inline constexpr std::size_t kMaxNfsReplies = 64;
// After this time, the nodes try a server again that has refused.
inline constexpr Duration kNfsRefusalMemory = std::chrono::days(30);
// How long a start waits for the release of its disks.
inline constexpr Duration kNfsReleaseWait{1000};

// Records the sender's mounts, and cancels the releases that would end its locks.
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportNfsClient& body);
// Ends a release or notes its failure, and ignores the result of one that has ended.
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const NfsOwnerReleased& body);

// Turns the owners that `dead` has logged into releases, as far as R43 allows. Its death must have
// been recorded by the current entry.
void queue_nfs_releases(ClusterState& state, const NodeBoot& dead);

// Returns whether R43 allows this pending release to be sent now.
[[nodiscard]] bool is_nfs_release_due(const ClusterState& state, const ReleaseNfsOwner& request);

// Returns whether the mount has an owner that contains the id of `boot`.
[[nodiscard]] bool is_releasable(const NfsMount& mount, BootId boot);

// Returns what this boot has logged, or nullptr.
[[nodiscard]] const ReportNfsClient* nfs_client_of(const ClusterState& state, const NodeBoot& host);

// Returns whether the node is a synced member that mounts from `server`. Only such a node sends
// releases to it, because the address may mean something else, or be denied, on another one.
[[nodiscard]] bool is_nfs_user(const ClusterState& state, NodeId node, const std::string& server);
// Returns all nodes for which is_nfs_user() holds.
[[nodiscard]] FlatSet<NodeId> nfs_users(const ClusterState& state, const std::string& server);

// Returns whether the server has refused the last release, less than kNfsRefusalMemory ago.
[[nodiscard]] bool has_refused_recently(const ClusterState& state, const std::string& server,
                                        ClusterTime now);

// Returns whether the server has accepted the release of a boot that had died with its mounts, and
// has refused none since.
[[nodiscard]] bool has_accepted_release(const ClusterState& state, const std::string& server);

// Returns whether a release that has not failed yet concerns a disk of the VM's last run.
[[nodiscard]] bool awaits_nfs_release(const ClusterState& state, const VmState& vm);

// Returns whether a release has succeeded after `time`.
[[nodiscard]] bool has_released_since(const ClusterState& state, ClusterTime time);

}  // namespace clusterd

#include "clusterd/engine/vm/nfs/nfs_status.h"

#include <algorithm>
#include <optional>
#include <string>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/nfs/nfs_owners.h"
#include "clusterd/notices/nfs.h"

namespace clusterd {
namespace {

constexpr Duration kNfsRefusalAlarm = std::chrono::days(1);

std::optional<Notice> lasting_obstacle(const NfsMount& mount) {
  switch (mount.obstacle) {
    case NfsObstacle::none:
    case NfsObstacle::usual_owner:
      break;
    case NfsObstacle::version:
      return notice::nfs_version_too_old();
    case NfsObstacle::security:
      return notice::nfs_security_unsupported();
    case NfsObstacle::transport:
      return notice::nfs_transport_unsupported();
  }
  return std::nullopt;
}

// Stops at the first one, because a status asks this for every disk.
bool has_surviving_user(const ClusterState& state, NodeId failed, const std::string& server,
                        const FlatSet<NodeId>& down) {
  return std::ranges::any_of(state.nfs.clients, [&](const auto& client) {
    return client.first != failed && !down.contains(client.first) &&
           is_nfs_user(state, client.first, server);
  });
}

// It is not known which of the mounts from its server a disk is on, so all must be releasable.
std::optional<Notice> nfs_release_blocker(const ClusterState& state, const NodeBoot& host,
                                          const std::string& server, const FlatSet<NodeId>& down) {
  const ReportNfsClient* client = nfs_client_of(state, host);
  if (client == nullptr || std::ranges::count(client->mounts, server, &NfsMount::server) == 0) {
    return notice::nfs_mount_unknown();
  }
  const auto reply = state.nfs.replies.find(server);
  if (reply != state.nfs.replies.end() && reply->second.refused) {
    return notice::nfs_server_refuses(reply->second.status);
  }
  for (const NfsMount& mount : client->mounts) {
    if (mount.server != server || is_releasable(mount, host.boot)) continue;
    return lasting_obstacle(mount).value_or(notice::nfs_usual_owner());
  }
  for (const NfsRelease& release : state.nfs.releases) {
    if (!release.has_failed || release.request.mount.server != server) continue;
    return notice::nfs_release_pending(release.status);
  }
  if (!has_surviving_user(state, host.node, server, down)) return notice::nfs_no_survivor();
  return std::nullopt;
}

// Returns whether even a reboot of some node would leave its locks on the server.
bool has_own_owner_on(const ClusterState& state, const std::string& server) {
  return std::ranges::any_of(state.nfs.clients, [&](const auto& client) {
    return std::ranges::any_of(client.second.report.mounts, [&](const NfsMount& mount) {
      return mount.server == server && mount.obstacle == NfsObstacle::none;
    });
  });
}

}  // namespace

NfsLockForecast forecast_nfs_lock(const ClusterState& state, const NodeBoot& host,
                                  const DiskStatus& disk, const FlatSet<NodeId>& down) {
  const std::string node = node_name(state, host.node);
  const std::string& server = disk.nfs_server;
  if (server.empty()) return {false, notice::nfs_locks_expire_unreported(node, disk.lease)};
  if (const auto reason = nfs_release_blocker(state, host, server, down)) {
    return {false, notice::nfs_locks_expire(node, server, disk.lease, *reason)};
  }
  if (has_accepted_release(state, server)) return {true, notice::nfs_locks_released(node, server)};
  return {false, notice::nfs_locks_released_untried(node, server)};
}

void report_nfs_alarms(const ClusterState& state, ClusterTime now, std::vector<Notice>& alarms) {
  for (const auto& [server, reply] : state.nfs.replies) {
    if (!has_refused_recently(state, server, now)) continue;
    if (now >= reply.at + kNfsRefusalAlarm && !has_own_owner_on(state, server)) continue;
    alarms.push_back(notice::nfs_release_refused(server, reply.status));
  }
  for (const NfsRelease& release : state.nfs.releases) {
    const std::string& server = release.request.mount.server;
    if (!release.has_failed || nfs_users(state, server).empty()) continue;
    const Notice alarm = notice::nfs_release_failed(node_name(state, release.request.dead.node),
                                                    server, release.status);
    if (std::ranges::count(alarms, alarm) == 0) alarms.push_back(alarm);
  }
}

}  // namespace clusterd

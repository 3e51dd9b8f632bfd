#include "resource-agents/nfs/findings.h"

#include <unistd.h>

#include <algorithm>
#include <map>
#include <set>

#include "clusterd/notices/host.h"

namespace clusterd::nfs {
namespace {

std::set<std::string> servers_in_use(const Configuration& config,
                                     const std::vector<Mount>& mounts) {
  std::set<std::string> servers;
  for (const auto& [name, storage] : config.storage) {
    servers.insert(server_of(mounts, storage.directory));
  }
  for (const auto& [name, vm] : config.vms) {
    for (const auto& [key, device] : vm.domain.devices) {
      servers.insert(server_of(mounts, device.writes));
    }
  }
  servers.erase("");
  return servers;
}

// Returns nothing if the locks can be released.
std::optional<Notice> cause_of_wait(NfsObstacle obstacle, const HostClient& client,
                                    const HostFiles& files) {
  const bool was_refused = ::access(files.usual_owner.c_str(), F_OK) == 0;
  switch (obstacle) {
    case NfsObstacle::version:
      return notice::locks_nfs_old_version();
    case NfsObstacle::security:
      return client.has_keytab ? notice::locks_nfs_keytab(files.keytab)
                               : notice::locks_nfs_secured();
    case NfsObstacle::transport:
      return notice::locks_nfs_transport();
    case NfsObstacle::usual_owner:
      if (!client.unique_id.empty()) return notice::locks_nfs_own_id(client.unique_id);
      return was_refused ? notice::locks_nfs_refused() : notice::locks_nfs_needs_reboot();
    case NfsObstacle::none:
      break;
  }
  return was_refused ? std::optional(notice::locks_nfs_refused()) : std::nullopt;
}

}  // namespace

std::vector<Finding> examine_locks(const Configuration& config, const HostFiles& files) {
  const auto mounts = read_mounts(files.mounts);
  if (!mounts) return {{true, notice::locks_nfs_unchecked(mounts.error().message)}};
  const std::set<std::string> servers = servers_in_use(config, mounts.value());
  if (servers.empty()) return {};
  const auto client = read_host_client(files);
  if (!client) return {{true, notice::locks_nfs_unchecked(client.error().message)}};
  std::map<std::string, NfsObstacle> obstacles;
  for (const NfsMount& mount : report_of(client.value()).mounts) {
    obstacles[mount.server] = std::max(obstacles[mount.server], mount.obstacle);
  }
  std::vector<Finding> findings;
  for (const std::string& server : servers) {
    const auto known = obstacles.find(server);
    const auto cause = known == obstacles.end()
                           ? notice::locks_nfs_too_many(kMaxNfsMounts)
                           : cause_of_wait(known->second, client.value(), files);
    findings.push_back({cause.has_value(), cause ? notice::locks_nfs_leased(server, *cause)
                                                 : notice::locks_nfs_released(server)});
  }
  return findings;
}

}  // namespace clusterd::nfs

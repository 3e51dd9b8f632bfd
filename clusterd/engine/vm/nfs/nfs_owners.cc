#include "clusterd/engine/vm/nfs/nfs_owners.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/nfs.h"

namespace clusterd {
namespace {

// A daemon that has renewed its boot id still runs on the kernel that has the old owner (R21).
bool uses_owner(const ReportNfsClient& client, const ReleaseNfsOwner& request) {
  return client.kernel == request.dead.boot ||
         std::ranges::count(client.mounts, request.mount.owner, &NfsMount::owner) != 0;
}

void cancel_releases_of_used_owners(NfsState& nfs) {
  std::erase_if(nfs.releases, [&](const NfsRelease& release) {
    return std::ranges::any_of(nfs.clients, [&](const auto& client) {
      return uses_owner(client.second.report, release.request);
    });
  });
}

// A server also accepts an owner that it no longer knows: after an unmount, or after a lease, which
// may end during a reboot. Only the release of another boot shows what the server does.
bool has_died_with_its_mounts(const ClusterState& state, const NodeBoot& dead) {
  const auto node = state.nodes.find(dead.node);
  if (node == state.nodes.end() || node->second.stopping_boot == dead.boot) return false;
  const auto death = node->second.dead.find(dead.boot);
  return death != node->second.dead.end() && death->second.cause != DeathCause::new_boot;
}

void remember_reply(ClusterState& state, const NfsOwnerReleased& result) {
  auto& replies = state.nfs.replies;
  NfsReply& reply = replies[result.request.mount.server];
  // A renamed host has logged several owners, and a server accepts those that it does not know.
  if (reply.refused && reply.dead == result.request.dead) return;
  const bool refused = result.outcome == NfsOutcome::refused;
  if (refused || has_died_with_its_mounts(state, result.request.dead)) {
    reply = {refused, result.status, result.request.dead, state.time};
  } else if (!reply.refused) {
    reply.at = state.time;  // `dead` stays empty until a reply has shown something
  }
  if (replies.size() <= kMaxNfsReplies) return;
  replies.erase(std::ranges::min_element(replies, {}, [](auto& one) { return one.second.at; }));
}

void retry_locked_starts(ClusterState& state) {
  std::vector<std::pair<VmId, NodeId>> locked;
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [node, failure] : vm.failures.starts.nodes) {
      if (failure.error == StartError::image_locked && failure.retry_at > state.time) {
        locked.emplace_back(id, node);
      }
    }
  }
  for (const auto& [id, node] : locked) {
    state.vms.at(id).failures.starts.nodes.at(node).retry_at = state.time;
  }
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportNfsClient& body) {
  ClusterState& state = entry.state;
  if (auto rejection = upgrade_blocker(state, kNfsReleaseLevel)) return rejection;
  const auto host = sending_member(entry);
  // Neither a dead boot nor a machine that waits to replace the node is ever synced.
  if (!host || synced_member(state, host->node) == nullptr) return notice::sender_not_synced();
  state.nfs.clients[host->node] = {host->boot, body};
  cancel_releases_of_used_owners(state.nfs);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const NfsOwnerReleased& body) {
  ClusterState& state = entry.state;
  if (auto rejection = upgrade_blocker(state, kNfsReleaseLevel)) return rejection;
  if (!sending_member(entry)) return notice::sender_not_member();
  const auto release = std::ranges::find(state.nfs.releases, body.request, &NfsRelease::request);
  if (release == state.nfs.releases.end()) return std::nullopt;
  const NodeId dead = body.request.dead.node;
  const std::string& server = body.request.mount.server;
  if (body.outcome == NfsOutcome::failed) {
    if (std::exchange(release->has_failed, true)) return std::nullopt;
    release->status = body.status;
    record(state, EventKind::alarm, dead, std::nullopt,
           notice::nfs_release_failed(node_name(state, dead), server, body.status));
    return std::nullopt;
  }
  state.nfs.releases.erase(release);
  remember_reply(state, body);
  if (body.outcome == NfsOutcome::refused) {
    record(state, EventKind::alarm, dead, std::nullopt,
           notice::nfs_release_refused(server, body.status));
    return std::nullopt;
  }
  record(
      state, EventKind::storage, dead, std::nullopt,
      notice::nfs_owner_released(node_name(state, dead), server, node_name(state, entry.sender)));
  retry_locked_starts(state);
  return std::nullopt;
}

void queue_nfs_releases(ClusterState& state, const NodeBoot& dead) {
  const ReportNfsClient* client = nfs_client_of(state, dead);
  if (client == nullptr) return;
  std::vector<NfsMount> mounts = client->mounts;
  NfsState& nfs = state.nfs;
  nfs.clients.erase(dead.node);
  std::erase_if(mounts, [&](const NfsMount& mount) { return !is_releasable(mount, dead.boot); });
  const auto& deaths = state.nodes.at(dead.node).dead;
  const auto death = deaths.find(dead.boot);
  if (mounts.empty() || death == deaths.end()) return;
  if (death->second.cause == DeathCause::operator_confirmation) {
    record(state, EventKind::storage, dead.node, std::nullopt,
           notice::nfs_owner_kept(node_name(state, dead.node)));
    return;
  }
  const OpId entry{state.position.epoch, state.position.index};
  for (NfsMount& mount : mounts) {
    if (nfs.releases.size() >= kMaxNfsReleases) nfs.releases.erase(nfs.releases.begin());
    nfs.releases.push_back({{entry, dead, std::move(mount)}, state.time, false, {}});
  }
  cancel_releases_of_used_owners(nfs);
}

bool is_nfs_release_due(const ClusterState& state, const ReleaseNfsOwner& request) {
  const auto node = state.nodes.find(request.dead.node);
  if (node == state.nodes.end() || in_view(state, request.dead)) return false;
  // Until a later boot has logged its owners, it may have this one.
  const NodeBoot latest{request.dead.node, node->second.boot};
  return latest == request.dead || nfs_client_of(state, latest) != nullptr;
}

bool is_releasable(const NfsMount& mount, BootId boot) {
  return mount.obstacle == NfsObstacle::none && mount.owner.find(boot.str()) != std::string::npos;
}

const ReportNfsClient* nfs_client_of(const ClusterState& state, const NodeBoot& host) {
  const auto found = state.nfs.clients.find(host.node);
  if (found == state.nfs.clients.end() || found->second.boot != host.boot) return nullptr;
  return &found->second.report;
}

bool is_nfs_user(const ClusterState& state, NodeId node, const std::string& server) {
  const Member* member = synced_member(state, node);
  const auto* client = member == nullptr ? nullptr : nfs_client_of(state, {node, member->boot});
  return client != nullptr && std::ranges::count(client->mounts, server, &NfsMount::server) != 0;
}

FlatSet<NodeId> nfs_users(const ClusterState& state, const std::string& server) {
  FlatSet<NodeId> users;
  for (const auto& [node, client] : state.nfs.clients) {
    if (is_nfs_user(state, node, server)) users.insert(node);
  }
  return users;
}

bool has_refused_recently(const ClusterState& state, const std::string& server, ClusterTime now) {
  const auto reply = state.nfs.replies.find(server);
  return reply != state.nfs.replies.end() && reply->second.refused &&
         now < reply->second.at + kNfsRefusalMemory;
}

bool has_accepted_release(const ClusterState& state, const std::string& server) {
  const auto reply = state.nfs.replies.find(server);
  return reply != state.nfs.replies.end() && !reply->second.refused &&
         reply->second.dead.boot != BootId{};
}

bool awaits_nfs_release(const ClusterState& state, const VmState& vm) {
  if (!vm.disks.watched) return false;
  const WatchedDisks& last_run = *vm.disks.watched;
  return std::ranges::any_of(state.nfs.releases, [&](const NfsRelease& release) {
    if (release.has_failed || release.request.dead != last_run.host) return false;
    return std::ranges::any_of(last_run.disks, [&](const auto& disk) {
      return disk.second.nfs_server == release.request.mount.server;
    });
  });
}

bool has_released_since(const ClusterState& state, ClusterTime time) {
  return std::ranges::any_of(state.nfs.replies, [&](const auto& reply) {
    return !reply.second.refused && reply.second.at > time;
  });
}

}  // namespace clusterd

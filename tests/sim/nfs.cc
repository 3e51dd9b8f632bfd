// The part of SimDisks that is a client of SimEnv::nfs, and the checker for R43.
#include <string>
#include <utility>

#include "tests/sim/checkers.h"
#include "tests/sim/disks.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kNfsHelperTimeout = std::chrono::seconds(5);

// What happens to one release on its way.
struct NfsDelivery {
  SimTime delay{0};
  bool is_lost = false;
  bool is_refused = false;
  std::optional<SimTime> repeated_after;
};

NfsDelivery draw_nfs_delivery(SimNfsServer& server, NodeId sender) {
  NfsDelivery delivery{server.delay, server.clients.at(sender).is_cut_off, server.refuses, {}};
  if (!server.faults) return delivery;
  Prng& prng = *server.faults;
  const auto late = [&] { return between(prng, SimTime(0), std::chrono::seconds(180)); };
  if (prng.chance(200)) delivery.delay = late();
  if (prng.chance(200)) delivery.repeated_after = late();
  if (prng.chance(150)) delivery.is_lost = true;
  if (prng.chance(30)) delivery.is_refused = true;
  return delivery;
}

}  // namespace

void draw_nfs(SimNfsServer& server, std::uint64_t seed) {
  Prng prng(seed);
  if (!prng.chance(300)) return;
  server.lease = between(prng, std::chrono::seconds(10), std::chrono::seconds(90));
  server.faults = Prng(prng.next());
}

void SimDisks::boot() {
  SimNfsClient& client = env_.nfs.clients[host_.id];
  client.kernel = host_.boot;
  const bool is_chosen = client.kind == SimNfsOwner::chosen;
  client.is_reported_releasable =
      is_chosen ? !client.has_chosen_usual : client.kind != SimNfsOwner::usual;
  if (client.kind != SimNfsOwner::kept) {
    const bool has_id = is_chosen && !client.has_chosen_usual;
    client.owner = "Linux NFSv4.2 " + (has_id ? host_.boot.str() + "/" : "") + name_of(host_.id);
  }
  env_.nfs.discard(client.owner);  // the server sees a restart of this client
}

void SimDisks::power_cut() {
  SimNfsServer& server = env_.nfs;
  if (!server.lease) return;
  for (const auto& [vm, domain] : host_.domains) {
    if (env_.images.contains(vm)) continue;
    server.locks[vm] = {server.clients.at(host_.id).owner, env_.queue.now() + *server.lease};
  }
}

void SimDisks::watch_nfs(const WatchNfsClient& request) {
  if (!env_.nfs.lease) return;
  SimNfsClient& client = env_.nfs.clients.at(host_.id);
  client.has_chosen_usual = request.usual_owner;
  ReportNfsClient report{client.kernel, {}};
  if (client.has_mount && client.is_reported_releasable) {
    report.mounts.push_back({kSimNfsAddress, 2, client.owner, NfsObstacle::none});
  } else if (client.has_mount) {
    report.mounts.push_back({kSimNfsAddress, 2, "", NfsObstacle::usual_owner});
  }
  env_.on_host(host_, SimTime(0), [this, report, session = session_] {
    if (session == session_) post_(report);
  });
}

void SimDisks::release_nfs(const ReleaseNfsOwner& request) {
  const NfsDelivery delivery = draw_nfs_delivery(env_.nfs, host_.id);
  // A request that is on its way arrives even if its sender has given up or died.
  const auto arrive = [this, owner = request.mount.owner] {
    for (const auto& [id, host] : env_.world.hosts()) {
      if (host.powered && env_.nfs.clients.at(id).owner == owner) {
        observer_.on_live_owner_released(host);
      }
    }
    ++env_.nfs.releases;
    env_.nfs.discard(owner);
  };
  if (!delivery.is_lost && !delivery.is_refused) {
    env_.queue.after(delivery.delay, arrive);
    if (delivery.repeated_after) env_.queue.after(*delivery.repeated_after, arrive);
  }
  const bool times_out = delivery.is_lost || delivery.delay >= kNfsHelperTimeout;
  NfsOwnerReleased reply{request, NfsOutcome::released, ""};
  if (times_out) {
    reply = {request, NfsOutcome::failed, "no reply"};
  } else if (delivery.is_refused) {
    reply = {request, NfsOutcome::refused, "NFS4ERR_CLID_INUSE"};
  }
  env_.on_host(host_, times_out ? kNfsHelperTimeout : delivery.delay * 2,
               [this, reply, session = session_] {
                 if (session == session_) post_(reply);
               });
}

void Checkers::on_live_owner_released(const SimHost& host) {
  fail("R43", name_of(host.id) + " loses its NFS locks while it runs");
}

}  // namespace clusterd::sim

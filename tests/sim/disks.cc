#include "tests/sim/disks.h"

#include <algorithm>
#include <string>
#include <utility>

#include "tests/sim/nemesis.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kDiskSampleInterval = std::chrono::seconds(5);
constexpr SimTime kReleaseTime = std::chrono::seconds(2);
constexpr SimTime kSeenAsHung = std::chrono::seconds(10);
constexpr SimTime kWatchTimeout = std::chrono::seconds(30);

std::string client_of(std::uint64_t process) {
  return "192.0.2.1:0/" + std::to_string(process);
}

// Returns the state of the guest's writes, which have been waiting for the lock for `waited`.
DiskIo write_to(SimImage& image, const SimDomain& guest, SimTime waited) {
  const bool migrated = image.owner_started_by == guest.started_by;
  const bool timed_out = waited >= kWatchTimeout;
  if (image.owner == 0 || migrated || (timed_out && !image.denied)) {
    image.owner = guest.process;
    image.owner_started_by = guest.started_by;
  }
  if (image.owner == guest.process) return image.io;
  return timed_out ? DiskIo::failing : waited >= kSeenAsHung ? DiskIo::hung : DiskIo::ok;
}

}  // namespace

Disks* SimDisks::connect(Post post) {
  post_ = std::move(post);
  return this;
}

void SimDisks::disconnect() {
  post_ = {};
  watches_.clear();
  ticking_ = false;
  ++session_;
}

void SimDisks::watch(const WatchDisks& request) {
  watches_[request.vm] = {request.generation, env_.queue.now(), std::nullopt, std::nullopt};
  if (!request.qemu_hung) watches_[request.vm].posted_hang = SimQemuHang::none;
  watches_[request.vm].was_logged = !request.known.empty();
  if (std::exchange(ticking_, true)) return;
  env_.on_host(host_, SimTime(0), [this, session = session_] {
    if (session == session_) tick();
  });
}

void SimDisks::tick() {
  ticking_ = !watches_.empty();
  if (!ticking_) return;
  for (auto& [vm, watch] : watches_) sample(vm, watch);
  env_.on_host(host_, kDiskSampleInterval, [this, session = session_] {
    if (session == session_) tick();
  });
}

void SimDisks::sample(VmId vm, Watch& watch) {
  const auto image = env_.images.find(vm);
  const auto guest = host_.domains.find(vm);
  if (guest == host_.domains.end()) return;
  const SimDomain& domain = guest->second;
  // Like the real adapter, this reports a new hang late, and its end with the next sample.
  const bool noticed = watch.posted_hang != SimQemuHang::none ||
                       env_.queue.now() - domain.qemu_hang_since >= kSeenAsHung;
  const SimQemuHang hang = noticed ? domain.qemu_hang : SimQemuHang::none;
  bool changed = std::exchange(watch.posted_hang, hang) != hang;
  DiskStatuses disks;
  if (image != env_.images.end()) {
    DiskStatus& status = disks["vda"] = {
        write_to(image->second, domain, env_.queue.now() - watch.since), DiskLock::removable};
    status.client = {{NeedKind::network_disk, name_of(vm)}, client_of(domain.process)};
    if (image->second.denied) {
      status.lock = DiskLock::denied;
      status.lease = kRbdLockTimeout;
    }
  } else if (env_.nfs.lease) {
    disks["vda"] = {.lock = DiskLock::leased,
                    .lease = std::chrono::ceil<Duration>(*env_.nfs.lease),
                    .nfs_server = kSimNfsAddress};
  }
  if (!env_.waits_for_storage(host_, vm)) watch.responded_at = env_.queue.now();
  if (env_.queue.now() - std::max(watch.since, watch.responded_at) >= kSeenAsHung) {
    disks["vda"].io = DiskIo::hung;
  }
  if (!disks.empty() || watch.posted || watch.was_logged) {
    changed = std::exchange(watch.posted, disks) != disks || changed;
  }
  if (!changed) return;
  post_(ReportDisks{vm, watch.generation, disks, hang != SimQemuHang::none,
                    hang == SimQemuHang::storage});
}

void SimDisks::release(const ReleaseLocks& request) {
  const std::string client = request.clients.at(0).address;
  for (const auto& [id, host] : env_.world.hosts()) {
    const auto guest = host.domains.find(request.vm);
    if (guest != host.domains.end() && client_of(guest->second.process) == client) {
      observer_.on_live_client_blocklisted(host, request.vm);
    }
  }
  env_.on_host(host_, kReleaseTime, [this, request, client, session = session_] {
    if (session != session_) return;
    SimImage& image = env_.images.at(request.vm);
    LocksReleased reply{request.vm, request.op};
    if (client_of(image.owner) == client && image.denied) {
      reply.problem = "cannot blocklist " + client + ": Permission denied";
    } else if (client_of(image.owner) == client) {
      image.owner = 0;
      reply.blocklisted = {client};
    }
    post_(std::move(reply));
  });
}

void Nemesis::disk_faults(Prng& prng) {
  SimEnv& env = cluster_.env();
  for (std::uint32_t n = 1; n <= cluster_.options().vms; ++n) env.images.try_emplace(vm_id(n));
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1));
  SimImage& image = env.images.at(vm);
  image.denied = prng.chance(500);
  image.io = static_cast<DiskIo>(prng.below(3));
  env.queue.after(between(prng, std::chrono::seconds(5), std::chrono::seconds(60)), [&image] {
    image.denied = false;
    image.io = DiskIo::ok;
  });
}

}  // namespace clusterd::sim

// Simulates the Disks port of one host, and the RBD images of SimEnv::images. The lock of an image
// outlives its QEMU process, and the next guest cannot write until the lock is removed.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "clusterd/ports/disks.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimDisks final : public Disks {
 public:
  using Post = std::function<void(Event)>;

  SimDisks(SimEnv& env, SimHost& host, DispatchObserver& observer)
      : env_(env), host_(host), observer_(observer) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] Disks* connect(Post post);
  void disconnect();

  void watch(const WatchDisks& request) override;
  void unwatch(const UnwatchDisks& request) override { watches_.erase(request.vm); }
  // Unlike the real adapter, this does not test whether a client responds, so that the checker sees
  // every request for a live client.
  void release(const ReleaseLocks& request) override;

  // The NFS client, in nfs.cc. The first two follow the host's power.
  void boot();
  void power_cut();
  void watch_nfs(const WatchNfsClient& request) override;
  void release_nfs(const ReleaseNfsOwner& request) override;

 private:
  struct Watch {
    Generation generation;
    SimTime since{0};
    std::optional<DiskStatuses> posted;
    std::optional<SimQemuHang> posted_hang;  // nullopt: the log has a hang from an earlier daemon
    SimTime responded_at{0};  // the last sample at which the shared storage did not hang
    bool was_logged = false;  // an earlier daemon has reported a status
  };
  void tick();
  void sample(VmId vm, Watch& watch);

  SimEnv& env_;
  SimHost& host_;
  DispatchObserver& observer_;
  Post post_;
  std::uint64_t session_ = 0;
  bool ticking_ = false;
  std::map<VmId, Watch> watches_;
};

// Gives some random runs an NFS server with faults.
void draw_nfs(SimNfsServer& server, std::uint64_t seed);

}  // namespace clusterd::sim

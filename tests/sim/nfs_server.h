// The ground truth of an NFSv4 server that holds the disks of all VMs, and of its clients' owners.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/prng.h"
#include "clusterd/model/cluster/nfs.h"
#include "tests/sim/queue.h"

namespace clusterd::sim {

inline constexpr const char* kSimNfsAddress = "192.0.2.9:2049";

// How a host makes its owner when it boots.
enum class SimNfsOwner : std::uint8_t {
  chosen,    // as its daemon has chosen; at first, one for each boot
  usual,     // the host name
  constant,  // the host name, which the adapter wrongly reports as releasable
  kept,      // that of its previous boot, also reported as releasable
};

// The NFS client of one host.
struct SimNfsClient {
  SimNfsOwner kind = SimNfsOwner::chosen;
  bool has_chosen_usual = false;  // on disk
  bool has_mount = true;
  bool is_cut_off = false;  // its releases do not reach the server
  BootId kernel;
  std::string owner;  // of the current or last boot
  bool is_reported_releasable = false;
};

// The lock of a QEMU whose host has lost power. That of a running QEMU is not simulated, because it
// would hide a second start from the checkers.
struct SimStaleLock {
  std::string owner;
  SimTime until{0};
};

// It exists only if `lease` is set, which must happen before the hosts boot.
struct SimNfsServer {
  std::optional<SimTime> lease;
  bool refuses = false;
  SimTime delay = std::chrono::milliseconds(20);  // until a release arrives
  std::optional<Prng>
      faults;  // if set, releases are also late, repeated, lost or refused at random
  std::map<NodeId, SimNfsClient> clients;
  std::map<VmId, SimStaleLock> locks;
  std::uint64_t releases = 0;  // that it has executed

  // Returns whether a dead host's lock prevents a start of the VM.
  [[nodiscard]] bool is_locked(VmId vm, SimTime now) const {
    const auto lock = locks.find(vm);
    return lock != locks.end() && now < lock->second.until;
  }
  // Discards the locks of an owner.
  void discard(const std::string& owner) {
    std::erase_if(locks, [&](const auto& lock) { return lock.second.owner == owner; });
  }
};

}  // namespace clusterd::sim

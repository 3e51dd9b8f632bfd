// Decides which locks in a repository have been left by a restic that no longer runs.
//
// `restic unlock` alone is not enough. It keeps the lock of a dead host for 30 minutes. It also
// tests a lock of this host by sending SIGHUP to its process id, which after a reboot may belong to
// a guest or to Corosync.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/time.h"

namespace clusterd::mover {

// What the process id in a lock of this host refers to now.
enum class LockProcess : std::uint8_t { absent, restic, other };

struct RepositoryLock {
  std::string host;
  Duration age{0};  // since it was last renewed
  bool is_local = false;
  LockProcess process = LockProcess::absent;  // if it is local
};

enum class Unlocking : std::uint8_t {
  none,
  stale,  // `restic unlock`
  all,    // `restic unlock --remove-all`
};

// Returns how to remove stale locks without removing a live one or signalling another program.
[[nodiscard]] Unlocking plan_unlocking(const std::vector<RepositoryLock>& locks,
                                       const std::vector<std::string>& off_hosts);

}  // namespace clusterd::mover

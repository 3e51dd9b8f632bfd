// SlowAgents: remembers which guest agents were recently slow to reply.
//
// A call to an agent occupies one of libvirtd's workers until the guest replies, so the guest
// decides for how long. Calls to slow agents get their own threads (WorkKind::slow_agent), so that
// they do not delay the health checks of the other guests. Thread-safe.
#pragma once

#include <chrono>
#include <map>
#include <mutex>

#include "resource-agents/libvirt/connection/worker_pool.h"

namespace clusterd::libvirt {

class SlowAgents {
 public:
  // A working agent replies within milliseconds, and libvirt's shortest timeout is one second.
  static constexpr std::chrono::milliseconds kSlowCall{900};
  // How long an agent counts as slow after a slow call. Quick replies do not shorten this period.
  static constexpr std::chrono::seconds kPenalty{60};

  // Records a call to the agent of `vm`, whatever its result was.
  void record(VmId vm, Clock::time_point begin, Clock::time_point end) {
    if (end - begin < kSlowCall) return;
    const std::lock_guard lock(mutex_);
    std::erase_if(slow_until_, [&](const auto& entry) { return entry.second <= end; });
    slow_until_[vm] = end + kPenalty;
  }

  // Returns the kind of work with which a call to the agent of `vm` is submitted at `now`.
  [[nodiscard]] WorkKind kind_for(VmId vm, Clock::time_point now) const {
    const std::lock_guard lock(mutex_);
    const auto found = slow_until_.find(vm);
    const bool slow = found != slow_until_.end() && now < found->second;
    return slow ? WorkKind::slow_agent : WorkKind::agent;
  }

 private:
  mutable std::mutex mutex_;
  std::map<VmId, Clock::time_point> slow_until_;
};

}  // namespace clusterd::libvirt

// ResultGate: drops the results of a guest's checks once these were stopped or restarted. After
// end() or a new begin() has returned, no event with an older Serial is posted. Thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <utility>

#include "clusterd/ports/prober.h"
#include "clusterd/ports/sink.h"

namespace clusterd::probes {

class ResultGate {
 public:
  // Identifies one call of Prober::watch(), even if the VM and WatchGuest::watch are repeated.
  using Serial = std::uint64_t;

  explicit ResultGate(Sink<ProberEvent>& sink) : sink_(sink) {}

  [[nodiscard]] Serial begin(VmId vm) {
    const std::lock_guard lock(mutex_);
    return watched_[vm] = ++last_;
  }
  void end(VmId vm) {
    const std::lock_guard lock(mutex_);
    watched_.erase(vm);
  }
  void end_all() {
    const std::lock_guard lock(mutex_);
    watched_.clear();
  }
  void post(VmId vm, Serial serial, ProberEvent event) {
    const std::lock_guard lock(mutex_);
    const auto found = watched_.find(vm);
    if (found != watched_.end() && found->second == serial) sink_.post(std::move(event));
  }
  // Posts an event that belongs to no check.
  void post(ProberEvent event) {
    const std::lock_guard lock(mutex_);
    sink_.post(std::move(event));
  }

 private:
  Sink<ProberEvent>& sink_;
  std::mutex mutex_;
  std::map<VmId, Serial> watched_;
  Serial last_ = 0;
};

}  // namespace clusterd::probes

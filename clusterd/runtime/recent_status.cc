#include "clusterd/runtime/recent_status.h"

#include <algorithm>
#include <cstddef>
#include <memory>
#include <string>
#include <utility>

#include "clusterd/base/serialize.h"

namespace clusterd {

// That is about fifteen times what the status takes to build.
Duration RecentStatus::lag(std::size_t vms) {
  constexpr std::size_t kFewestVms = 1000;
  constexpr Duration kLongest{2500};
  return vms < kFewestVms ? Duration(0) : std::min(Duration(vms / 2), kLongest);
}

std::shared_ptr<const StatusReport> RecentStatus::get(const Reports& reports,
                                                      const Bindings& bindings) {
  const ClusterState& state = reports.state();
  const LocalView& local = reports.local();
  Basis basis{state.position.epoch, state.config.version, local.quorate,
              local.active,         local.ring_stalled,   local.group,
              local.unconfirmed,    local.waiting,        local.alarms};
  const Duration age = reports.now() - since_;
  const std::pair last_entry(state.position, state.time);
  const Duration lifetime =
      std::max(lag(state.vms.size()), last_entry == last_entry_ ? kLifetime : Duration(0));
  if (basis != basis_ || age < Duration(0) || age >= lifetime || kept_.size() > kMaxReaders) {
    kept_.clear();
  }
  if (kept_.empty()) {
    basis_ = std::move(basis);
    last_entry_ = last_entry;
    since_ = reports.now();
  }
  const std::string key = to_bytes(bindings);
  if (const auto found = kept_.find(key); found != kept_.end()) return found->second;
  return kept_[key] = std::make_shared<const StatusReport>(reports.status());
}

}  // namespace clusterd

// Simulates the LoadSampler port of one daemon, and guests whose load changes. A host shares its
// processors in proportion to the demands (SimWorld::demands), and reports the rest as pressure.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "clusterd/engine/placement/balance/measured_load.h"
#include "clusterd/model/message.h"
#include "clusterd/ports/load_sampler.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimCluster;

inline constexpr MeasuredUse kIdleGuest{20, 512};

class SimLoadSampler final : public LoadSampler {
 public:
  using Post = std::function<void(Event)>;

  SimLoadSampler(SimEnv& env, SimHost& host, std::uint32_t processors, Post post)
      : env_(env), host_(host), processors_(processors), post_(std::move(post)) {
    set_interval({kLoadInterval});
  }

  void set_interval(const SetLoadInterval& request) override;

 private:
  void schedule();
  void sample();

  SimEnv& env_;
  SimHost& host_;
  std::uint32_t processors_;
  Post post_;
  std::shared_ptr<Duration> interval_;  // a scheduled sample is dropped once this is replaced
  LoadSampled counters_;
};

using BalancingStep =
    std::function<std::optional<MigrateVm>(const ClusterState&, ClusterTime, const MeasuredLoad&)>;

// Repeats `next` on a copy of the state, under the present demands, and requires that no placement
// recurs (L1). It ignores cooldowns, because they would hide an oscillation from a short run.
void check_balancing_rests(SimCluster& cluster, const BalancingStep& next);

}  // namespace clusterd::sim

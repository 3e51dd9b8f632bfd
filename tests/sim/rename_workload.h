// Renames VMs during the faults (V17). They compete for a few aliases, and get their own names back
// afterwards, because the other workloads address them by those.
#pragma once

#include <string>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

class RenameWorkload final : public Actor {
 public:
  explicit RenameWorkload(SimCluster& cluster) : cluster_(cluster) {}

  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void quiet() override { quiet_ = true; }
  // Returns false until every VM has its own name again.
  [[nodiscard]] bool wind_up() override;

 private:
  void act(Prng& prng);
  void rename(const SimNode& via, const std::string& from, const std::string& to);

  SimCluster& cluster_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim

// Faults of the links between satellites and voters. All other faults come from the nemesis, which
// treats both kinds of node alike.
#pragma once

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

class SatelliteWorkload final : public Actor {
 public:
  explicit SatelliteWorkload(SimCluster& cluster) : cluster_(cluster) {}

  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void quiet() override;

 private:
  void block_pair(Prng& prng);
  void delay_frames(Prng& prng);
  void reset_links(Prng& prng);
  void stall_host(Prng& prng);
  void later(Prng& prng, SimTime longest, std::function<void()> undo);

  SimCluster& cluster_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim

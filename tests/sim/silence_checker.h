// Checks that the status does not hide a silent guest (H3): once a guest has answered, it may be
// silent for its boot_grace and 30 seconds before an alarm names it. Restarts do not renew that
// time.
#pragma once

#include <map>
#include <optional>

#include "tests/sim/checkers.h"

namespace clusterd::sim {

class SimCluster;
class SimNode;

class SilenceChecker {
 public:
  explicit SilenceChecker(SimCluster& cluster) : cluster_(cluster) {}

  // Examines the cluster from now on at short intervals, and reports to its checkers.
  void start();

 private:
  // What the checker has seen of one guest. It does not use the cluster's own record.
  struct Guest {
    HealthPolicy policy;
    std::uint32_t resets = 0;
    SimTime agent_passing{0};  // for how long the log has shown this
    SimTime app_passing{0};
    SimTime silent{0};  // only the time in which it ran, and its node could check it
  };

  void examine(const SimNode& authority);
  void observe(const SimNode& authority, const VmId& id, const VmState& vm, Guest& guest) const;
  [[nodiscard]] bool is_silent(const VmId& id, const SimDomain& domain, const Guest& guest) const;

  SimCluster& cluster_;
  ClusterTime untrusted_since_;
  Epoch epoch_;
  std::uint64_t next_event_ = 0;
  std::map<VmId, Guest> guests_;
};

}  // namespace clusterd::sim

// Checks that the status does not hide a silent guest (H3). Once its agent or its application has
// answered, it may be silent for its boot_grace and 30 seconds before an alarm names the VM. A boot
// renews that time only if the previous one had answered.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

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
  // What the checker has seen of an agent or of an application.
  struct Service {
    SimTime passing{0};     // for how long the log has shown that it works
    SimTime silent{0};      // only the time in which the guest ran, and its node could check it
    bool answered = false;  // during this boot

    void sample(bool is_new_boot, bool answers, bool is_logged);
  };
  struct Guest {
    HealthPolicy policy;
    std::uint32_t resets = 0;
    Service agent{};
    Service app{};
    std::pair<OpId, std::uint64_t> boot{};  // SimDomain::started_by and boots

    void limit_silence(SimTime most);
  };

  void examine(const SimNode& authority);
  void observe(const SimNode& authority, const VmId& id, const VmState& vm, Guest& guest) const;

  SimCluster& cluster_;
  ClusterTime untrusted_since_;
  Epoch epoch_;
  std::uint64_t next_event_ = 0;
  std::map<VmId, Guest> guests_;
};

}  // namespace clusterd::sim

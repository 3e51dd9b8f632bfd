// The interface through which a random run drives the faults, the operator and the final checks of
// one workload at one site. The functions are listed in the order of the phases of a run.
#pragma once

#include "tests/sim/schedule.h"

namespace clusterd::sim {

class Actor {
 public:
  virtual ~Actor() = default;

  // Schedules faults and commands between `begin` and `end`.
  virtual void plan(Schedule& /*schedule*/, SimTime /*begin*/, SimTime /*end*/) {}
  // Ends the faults, and disables the remaining scheduled entries.
  virtual void quiet() {}
  // Precedes each attempt to converge. Returns false while the workload is not ready for the final
  // checks, even if the cluster has settled. May let time pass.
  [[nodiscard]] virtual bool wind_up() { return true; }
  // Follows the runbooks after an attempt to converge has failed.
  virtual void unblock() {}
  // Removes what the faults have left in a converged cluster, and would disturb the final checks.
  virtual void clean_up() {}
  // Runs the final check, which reports to the cluster's checkers.
  virtual void check(Prng& /*prng*/) {}
  // Follows all other phases, so it may leave a state from which the cluster does not converge.
  virtual void conclude() {}
};

}  // namespace clusterd::sim

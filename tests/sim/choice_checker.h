// Checks which node a daemon chooses for a VM or for its data. It checks each proposal in the state
// from which the daemon has made it, because `apply` accepts a choice that has since become worse.
// It uses none of the engine's checks of a node, and counts a node as an alternative only if no
// rule can exclude it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <tuple>

#include "tests/sim/checkers.h"

namespace clusterd::sim {

class ChoiceChecker {
 public:
  explicit ChoiceChecker(const SimEnv& env) : env_(env) {}

  // Takes each state that a daemon process has applied.
  void on_applied(NodeId node, std::uint32_t process, const ClusterState& state);
  // R36: no start, migration or data role goes to a node that a condition makes a last resort,
  // while a sound node fits. B2: no optional migration goes to a copy that is known to differ.
  [[nodiscard]] std::optional<Violation> check(NodeId node, std::uint32_t process,
                                               const ClusterState& state, const Body& proposal);

 private:
  [[nodiscard]] std::optional<Violation> check_guest(const ClusterState& state, VmId vm,
                                                     NodeId chosen, const char* role) const;
  [[nodiscard]] std::optional<Violation> check_job(const ClusterState& state,
                                                   const StartBackupJob& job);

  const SimEnv& env_;
  std::map<NodeId, SimTime> last_job_;  // when one was last proposed for each node
  // Since when a daemon process has seen a plan on an evacuated node, and a sound node for it.
  std::map<std::tuple<NodeId, std::uint32_t, std::string>, SimTime> misplaced_since_;
};

}  // namespace clusterd::sim

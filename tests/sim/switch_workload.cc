#include "tests/sim/switch_workload.h"

#include <map>
#include <vector>

namespace clusterd::sim {

void SwitchWorkload::conclude() {
  const SimNode* authority = cluster_.authority();
  if (authority == nullptr) return;
  const SimTime outage = 3 * SimTime(authority->state().config.cluster.watchdog.lease);
  std::map<NodeId, std::uint64_t> sessions;
  std::vector<std::vector<std::uint32_t>> sides;
  for (const auto& [id, node] : authority->state().nodes) {
    sides.push_back({id.value});
    if (node.facts.watchdog.automatic) sessions[id] = cluster_.node(id).host().session;
  }
  if (sessions.empty()) return;
  // A node that keeps the vote of a quorum device would rightly fence the others.
  cluster_.network().set_qdevice_reachable(false);
  cluster_.partition(sides);
  cluster_.run_for(outage);
  cluster_.heal();
  cluster_.network().set_qdevice_reachable(true);
  cluster_.run_for(outage);
  for (const auto& [id, session] : sessions) {
    if (cluster_.violated() || cluster_.node(id).host().session == session) continue;
    cluster_.checkers().fail("R20", name_of(id) + " was reset, although only the network failed");
  }
}

}  // namespace clusterd::sim

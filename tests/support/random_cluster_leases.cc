// The watchdog entries (R20) and storage heartbeat entries (R26) of RandomCluster. Both are
// truthful: a watchdog expires only for a boot that has ended, and only a live node writes
// heartbeats.
#include "tests/support/random_cluster.h"

namespace clusterd::test {

RandomCluster::Submission RandomCluster::watchdog_entry(NodeId sender) {
  for (const auto& [id, node] : state_.nodes) {
    const bool armed = node.loss && node.watchdog && node.watchdog->armed &&
                       node.watchdog->boot == node.loss->boot;
    if (!armed || !has_ended({id, node.loss->boot})) continue;
    for (const auto& [other, member] : state_.view.voters) {
      const bool reported = node.loss->watchdog_expired_on.contains(other);
      if (member.phase == MemberPhase::synced && !reported && prng_.chance(900)) {
        return submit(other, WatchdogExpired{{id, node.loss->boot}, false});
      }
    }
    return submit(any_synced(), WatchdogExpired{{id, node.loss->boot}, true});
  }
  WatchdogStatus status;
  status.boot = host(sender).boot;
  status.armed = prng_.chance(900);
  status.nodes = static_cast<std::uint32_t>(machines_.size());
  return submit(sender, ReportWatchdog{status});
}

ReportStorage RandomCluster::storage_report() {
  StorageStatus status;
  status.lost = prng_.chance(300);
  if (status.lost) status.problem = "timeout";
  for (const auto& [id, node] : state_.nodes) {
    const NodeBoot host{id, node.boot};
    if (status.lost || node.boot == BootId{} || has_ended(host) || prng_.chance(500)) continue;
    const bool dead = node.dead.contains(node.boot);
    if (state_.view.voters.contains(id)) {
      status.unseen.insert(id);
    } else {
      status.alive[id] = {node.boot, dead ? Presence::dead : Presence::absent};
    }
  }
  return {{{"san", status}}};
}

}  // namespace clusterd::test

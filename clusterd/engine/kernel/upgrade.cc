#include "clusterd/engine/kernel/upgrade.h"

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

std::optional<Notice> daemon_restart_blocker(const ClusterState& state, NodeId id) {
  if (synced_member(state, id) == nullptr) return std::nullopt;  // the cluster does not rely on it
  for (const auto& [other, node] : state.nodes) {
    if (node.loss) return notice::restart_would_delay_failover(node_name(state, other));
  }
  for (const auto& [vm_id, vm] : state.vms) {
    if (!vm.operation) continue;
    const auto& migration = vm.operation->migration;
    if (vm.operation->executor.node != id && !(migration && migration->target.node == id)) continue;
    return is_migration(vm.operation->kind) ? notice::restart_would_abort_migration(vm.name)
                                            : notice::restart_would_interrupt_operation(vm.name);
  }
  // One of two nodes is never a majority, so this check would block every two-node upgrade.
  if (state.view.votes.size() > 2 && !synced_vote_majority(state, id)) {
    return notice::restart_would_lose_majority();
  }
  return std::nullopt;
}

std::optional<Notice> upgrade_blocker(const ClusterState& state, std::uint32_t needed) {
  if (needed <= state.feature_level) return std::nullopt;
  std::vector<std::string> outdated;
  std::vector<std::string> absent;
  for (const auto& [id, node] : state.nodes) {
    const Member* member = member_of(state, id);
    if (member != nullptr && member->feature_level >= needed) continue;
    (member == nullptr ? absent : outdated).push_back(node_name(state, id));
  }
  return notice::feature_level_too_low(needed, state.feature_level, outdated, absent);
}

ChangeConfiguration with_supported_defaults(const ClusterState& state, ChangeConfiguration change) {
  // A lower level would reject the entry, and does not check what this flag waives.
  if (state.feature_level < 4) change.existed = false;
  if (state.feature_level < 4) {
    for (auto& [name, vm] : change.upsert.vms.edit_all()) vm.filled_with.clear();
  }
  auto& cluster = change.upsert.cluster;
  if (state.feature_level < kCensusLevel && cluster &&
      cluster->on_daemon_death == OnDaemonDeath::automatic) {
    cluster->on_daemon_death = OnDaemonDeath::alert;
  }
  if (state.feature_level < kCopyProgressLevel && cluster &&
      cluster->migration.timeout == Duration(0)) {
    cluster->migration.timeout = kMigrationPeriod;
  }
  return change;
}

}  // namespace clusterd

#include "clusterd/engine/admin/commands/node_observer.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/data/restore/apply_restore.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/placement/migration/apply_migration.h"
#include "clusterd/engine/vm/nfs/nfs_owners.h"
#include "clusterd/engine/vm/resources/apply_resources.h"
#include "clusterd/engine/vm/volumes/volume_jobs.h"

namespace clusterd {
namespace {

// With `failback: auto`, a recovered VM returns to its node after this time at the earliest.
constexpr Duration kFailbackDelay{300000};

void release_vms_of(ClusterState& state, const NodeBoot& host, Cause next_cause) {
  std::vector<VmId> hosted;
  std::vector<VmId> with_stale_target;
  for (const auto& [id, vm] : state.vms.on(host.node)) {
    if (vm.holders.contains(host)) hosted.push_back(id);
  }
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
    if (vm.stale_target && vm.stale_target->executor == host) with_stale_target.push_back(id);
  }
  for (const VmId& id : with_stale_target) forget_stale_target(state, id, state.vms.at(id));
  for (const VmId& id : hosted) {
    VmState& vm = state.vms.at(id);
    if (vm.holders.at(host).migrating_out) {
      place_hold(state, id, vm, host.node, HoldCause::source_lost);
    }
    if (abort_restore(state, id, host) || abort_migration(state, id, vm, host)) continue;
    if (vm.operation && vm.operation->executor == host) vm.operation.reset();
    vm.last_host = host;
    vm.next_cause = next_cause;
    if (!vm.migration.home) vm.migration.home = host.node;
    vm.migration.next = state.time + kFailbackDelay;
    // Start failures on the dead node must not delay the recovery.
    vm.failures.next_try = std::min(vm.failures.next_try, state.time);
    release_holder(state, id, host);
  }
}

void release_dead_boot(ClusterState& state, const NodeBoot& host, Cause next_cause) {
  release_vms_of(state, host, next_cause);
  NodeState& node = state.nodes.at(host.node);
  if (node.boot == host.boot) node.resources.clear();
  release_plans_of(state, host);
  release_volume_jobs(state, host);
  queue_nfs_releases(state, host);
}

}  // namespace

const NodeObserver kNodeObserver{.boot_died = release_dead_boot,
                                 .boot_joined = probe_after_boot,
                                 .view_installed = update_sites_for_view};

}  // namespace clusterd

// Checks the rules for backup jobs (B1, D3, D7) after every entry of random logs.
#include <set>

#include "tests/support/catch.h"
#include "tests/support/random_cluster.h"

namespace backup_job_properties_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// The cluster has one repository, and the default limits.
void check_jobs(const ClusterState& state) {
  std::set<NodeId> nodes;
  bool exclusive = false;
  for (const auto& [id, job] : state.backups.jobs) {
    const bool has_own_slots = job.task.kind == BackupJobKind::restore ||
                               job.task.kind == BackupJobKind::scan || job.task.concerns_snapshot();
    if (!job.run || has_own_slots) continue;
    REQUIRE(nodes.insert(job.run->executor.node).second);
    REQUIRE(state.view.voters.contains(job.run->executor.node));
    exclusive = exclusive || is_exclusive(job.task.kind);
    if (job.task.kind != BackupJobKind::backup || job.run->cancelled || job.run->may_seal) continue;
    const VmState& vm = state.vms.at(*job.task.vm);
    if (vm.operation) {
      // Only another attempt of a failing start may overlap, and only with a stopped VM's backup.
      REQUIRE((vm.operation->kind == VmOpKind::start && vm.failures.starts.since));
      REQUIRE_FALSE(job.run->active);
      for (const auto& holder : vm.holders) REQUIRE(holder.second.state == DomainState::absent);
      continue;
    }
    REQUIRE(vm.holders.size() == (job.run->active ? 1U : 0U));
  }
  REQUIRE(nodes.size() <= (exclusive ? 1U : 2U));
}

}  // namespace

TEST_CASE("backup property: jobs keep their limits, and only evidence ends a freeze intent") {
  std::size_t thawed = 0;
  for (std::uint64_t seed = 1; seed <= 150; ++seed) {
    CAPTURE(seed);
    RandomCluster world(seed);
    const ClusterState& state = world.state();
    for (int i = 0; i < 500; ++i) {
      const LogEntry entry = world.next();
      const auto intents = state.backups.freezes;
      world.deliver(entry);
      check_jobs(state);
      for (const auto& [vm, intent] : intents) {
        if (state.backups.freezes.contains(vm)) {
          REQUIRE(state.backups.freezes.at(vm) == intent);
        } else if (state.vms.contains(vm) && !state.vms.at(vm).holders.empty()) {
          const auto* report = std::get_if<ReportThawed>(&entry.message.body);
          REQUIRE((report != nullptr && report->job == intent.job));
          ++thawed;
        }
      }
    }
  }
  CHECK(thawed >= 10);
}

}  // namespace backup_job_properties_test

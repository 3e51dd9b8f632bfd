#include "clusterd/engine/admin/commands/node_work.h"

#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/notices/requests.h"

namespace clusterd {

NodeWork work_on(const ClusterState& state, NodeId node) {
  NodeWork work;
  for (const auto& [id, job] : state.backups.jobs) {
    if (!job.run || job.run->executor.node != node) continue;
    work.ending.push_back(
        notice::drain_work_job(id.str(), yaml_value(job.task.kind), subject_of(state, job.task)));
  }
  for (const auto& [plan, tests] : state.sites.tests) {
    if (!tests.open || tests.open->executor.node != node) continue;
    if (tests.open->keep && !tests.open->ending) {
      work.kept.push_back(notice::remains_test_copies(plan));
    } else {
      work.ending.push_back(notice::drain_work_plan_test(plan));
    }
  }
  return work;
}

}  // namespace clusterd

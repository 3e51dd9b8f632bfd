// MirroredVms: the part of the Replication adapter for plans with a storage adapter. Each VM that
// this node sends or receives has a thread, which maps the standing work and the tasks to actions.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include "clusterd/ports/replication.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

// For the main loop only. No call blocks.
class MirroredVms {
 public:
  // `post` must be safe on any thread at any time. The threads end when the runner is closed.
  MirroredVms(std::shared_ptr<block::JobRunner> runner, std::function<void(ReplicationEvent)> post);

  // Ignores the plans without a storage adapter. Keeps copies of `hold` until no action runs any
  // more for the earlier configuration.
  void configure(const ConfigureReplication& request, const std::shared_ptr<void>& hold);
  // Returns false if the task's VM is not one of these. Otherwise posts one ReplicationTaskEnded.
  [[nodiscard]] bool run(const RunReplicationTask& request);

 private:
  class Worker;

  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;
  std::map<VmId, std::shared_ptr<Worker>> workers_;
  std::map<VmId, std::shared_ptr<std::mutex>> turns_;  // see Worker::turn_
};

}  // namespace clusterd::site

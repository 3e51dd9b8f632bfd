// The test of a recovery plan: boots copies of its VMs from recovery points, in their start order
// and on one isolated network, and runs their health checks
// (docs/design/backups.md#isolated-tests).
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>

#include "clusterd/ports/replication.h"
#include "clusterd/site/plan_test/tested_point.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

// The result is that of the worst copy, in the order failed, aborted, incomplete, passed.
[[nodiscard]] SiteTestResult summarize(std::vector<TestedVm> vms);

// For the main loop only. No call blocks, because each test has a thread.
class PlanTests {
 public:
  // `post` must be safe on any thread at any time, and `pin` until the runner is closed.
  PlanTests(std::shared_ptr<block::JobRunner> runner, std::function<void(ReplicationEvent)> post,
            PinPoint pin);

  // Posts SiteTestProgressed events, of which the last one has `ended`.
  void run(const RunSiteTest& request);
  void end(const EndSiteTest& request);

 private:
  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;
  const PinPoint pin_;
  std::map<OpId, std::weak_ptr<std::atomic<bool>>> cancelled_;
};

}  // namespace clusterd::site

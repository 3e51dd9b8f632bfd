// SiteTestExecutor begins the scheduled tests of the plans that this node receives, runs the tests
// that the log assigns to this daemon, and reports their results.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class SiteTestExecutor {
 public:
  void on(StepContext& context, const SiteTestProgressed& event);
  // `observed` has the replicas of all plans.
  void reconcile(StepContext& context, const std::map<VmId, VmReplication>& observed);

  CLUSTERD_FIELDS(s.tests_);

 private:
  struct LocalTest {
    OpId id;
    SiteTestProgress progress{};
    bool ending = false;  // EndSiteTest has been emitted

    CLUSTERD_FIELDS(s.id, s.progress, s.ending);
  };

  void begin(StepContext& context, const std::string& plan, const OpenSiteTest& open,
             std::optional<ClusterTime> instant);
  static void supervise(StepContext& context, const std::string& plan, LocalTest& local);
  static void schedule(StepContext& context);

  std::map<std::string, LocalTest> tests_;  // by plan
};

}  // namespace clusterd

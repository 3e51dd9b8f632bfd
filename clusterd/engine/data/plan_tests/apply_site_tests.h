// The handlers of the log entries about tests of recovery plans.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

extern const TaskType kPlanTestTask;

// A command that equals the one of a test in progress changes nothing, so its client attaches.
std::optional<Notice> on(ApplyContext& entry, const SiteTestCommand& body);
std::optional<Notice> on(ApplyContext& entry, const StartSiteTest& body);
std::optional<Notice> on(ApplyContext& entry, const ReportSiteTest& body);

// Ends the tests that may not go on, and forgets those of deleted plans. Call it after each entry.
void settle_site_tests(ClusterState& state);

}  // namespace clusterd

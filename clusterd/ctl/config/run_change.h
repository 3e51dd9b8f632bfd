// Plans a configuration change, shows the plan and executes it. It only fetches, asks and sends:
// config/change_plan.h and config/rollout.h decide.
#pragma once

#include "clusterd/config/change_plan.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/ctl/config/apply.h"

namespace clusterd::ctl {

// Prints all errors at once, or else the plan. Unless it is a dry run, it then asks about the
// removals and applies the change. `loaded` has the errors and the positions in the files. Its
// domain files are checked against libvirt's schema, unless the cluster has the same XML already.
// `stored` is the whole configuration, if the caller has just fetched it.
[[nodiscard]] ApplyResult run_change(const Options& options, config::ChangeIntent intent,
                                     config::LoadedDeclarations loaded, const ApplyMode& mode,
                                     std::optional<Configuration> stored = std::nullopt);

}  // namespace clusterd::ctl

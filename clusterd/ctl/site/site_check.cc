// `clusterctl site check`.
#include "clusterd/ctl/site/site.h"

namespace clusterd::ctl {

Command site_check_command() {
  static CheckPlan request;
  return {"check",
          "Check whether a failover of a recovery plan would work",
          {plan_argument(request.plan)},
          [](const Options& options) { return run_command(options, request); }};
}

}  // namespace clusterd::ctl

// The results of `clusterctl config check`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(ctl_check_invalid, (), "The configuration has errors");
CLUSTERD_NOTICE(ctl_check_passed, (nodes, vms),
                "No errors in the configuration ({nodes:% node|% nodes}, {vms:% VM|% VMs}). "
                "`apply --dry-run` also checks it against the cluster and its reserve");
CLUSTERD_NOTICE(ctl_check_agents_skipped, (),
                "the agents and their options were not checked, because of --skip-agents");

}  // namespace clusterd::notice

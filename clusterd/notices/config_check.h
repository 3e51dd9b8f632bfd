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
CLUSTERD_NOTICE(config_nat_network, (network),
                "{network} is behind the NAT of its host, so clients lose the VM when it migrates "
                "or fails over. Connect it to a bridge that is on the same network on every node");
CLUSTERD_NOTICE(
    config_user_network, (mac),
    "the interface {mac} has the type `user`, which is behind the NAT of its host, so "
    "clients lose the VM when it migrates or fails over. Connect it to a bridge that is "
    "on the same network on every node");

}  // namespace clusterd::notice

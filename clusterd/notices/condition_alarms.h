// The alarms about node conditions.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(alarm_node_condition, (node, kind, subject, detail, policy),
                "{node} has the {kind} condition {subject}{detail:? (%)}. The policy is {policy}");
CLUSTERD_NOTICE(alarm_condition_flapping, (node, kind, subject, detail),
                "The {kind} condition {subject} of {node} is flapping{detail:? (%)}");
CLUSTERD_NOTICE(alarm_condition_widespread, (kind, subject, nodes),
                "Most nodes have the {kind} condition {subject}, so no VM is moved because of it. "
                "Find the common cause on {nodes}");
CLUSTERD_NOTICE(alarm_disk_space_low, (node, subject, detail),
                "The file system or pool {subject} on {node} is almost full{detail:? (%)}. Free "
                "some space, or enlarge it");
CLUSTERD_NOTICE(alarm_vm_network_down, (vm, node, subject, detail),
                "{vm} is unreachable through {subject} on {node}{detail:? (%)}");

}  // namespace clusterd::notice

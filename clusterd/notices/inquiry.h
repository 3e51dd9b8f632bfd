// Notices about the questions that a plan puts to the nodes, and about drift.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why something was not checked.
CLUSTERD_NOTICE(inquiry_without_quorum, (), "this node has no quorum");
CLUSTERD_NOTICE(inquiry_too_many, (limit), "{limit} other commands are waiting for the nodes");
CLUSTERD_NOTICE(inquiry_over_limit, (),
                "the change has too many different VMs. Apply it in parts to have all checked");
CLUSTERD_NOTICE(inquiry_node_absent, (node), "{node} is not online");
CLUSTERD_NOTICE(inquiry_unanswered, (node), "{node} has not answered in time");

// Findings. `others` counts the further VMs with the same finding.
CLUSTERD_NOTICE(plan_no_node_provides, (node, problem, others),
                "no node can start this VM{others:? or % more}: on {node}, {problem}");
CLUSTERD_NOTICE(plan_nodes_lack, (nodes, problem, others),
                "{nodes} cannot start this VM{others:? or % more}, not even in a failover: "
                "{problem}");
CLUSTERD_NOTICE(plan_needs_unchecked, (nodes, cause, others),
                "what this VM{others:? and % more} will need was not checked{nodes:? on %}: "
                "{cause}");
CLUSTERD_NOTICE(plan_image_unchecked, (image, cause), "{image} was not checked{cause:?: %}");
CLUSTERD_NOTICE(plan_image_too_large, (image, size),
                "{image} is a disk of {size}. Declare at least that size, or none");
CLUSTERD_NOTICE(reserve_needs_unchecked, (vm),
                "NOT CONFIRMED, because what {vm} will need was not checked on every node");

// Drift.
CLUSTERD_NOTICE(drift_first_boot_data, (vm),
                "this value does not reach {vm}, because its disk was filled when it was created. "
                "Restore the earlier value, or make the change in the guest and run `clusterctl "
                "apply --accept-drift {vm}` with these files");
CLUSTERD_NOTICE(drift_state, (vm, actual, declared, verb),
                "{vm} is {actual}, but is declared as {declared}, and `apply` does not change "
                "that. Run `clusterctl vm {verb} {vm}`, or declare `state: {actual}`");
CLUSTERD_NOTICE(drift_unknown_vm, (vm),
                "--accept-drift names {vm}, which the files do not declare");

}  // namespace clusterd::notice

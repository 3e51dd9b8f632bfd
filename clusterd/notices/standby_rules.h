// Notices about the placement rules and the backups of VMs at a recovery site, and about its
// receiving nodes.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Findings in the configuration ----

CLUSTERD_NOTICE(config_label_mapping_invalid, (from, to),
                "invalid mapping of \"{from}\" to \"{to}\": expected LABEL: LABEL, or "
                "LABEL=VALUE: VALUE");
CLUSTERD_NOTICE(config_allowed_nodes_unmapped, (vm, nodes),
                "{vm} may run only on {nodes}, and the plan maps none of them to the recovery "
                "site. Add one to `placement.nodes`, or set `placement.rules` to relax");
CLUSTERD_NOTICE(config_site_keeps_by_count, (),
                "the other site decides how often its VMs are backed up, and could displace all "
                "points within minutes. Use hourly, daily, weekly, monthly or yearly");
CLUSTERD_NOTICE(config_standby_keep_unused, (vm, site),
                "{vm} belongs to the site {site}, so `sites.{site}.backup_keep` applies instead");

// ---- The check of a plan ----

CLUSTERD_NOTICE(plan_label_missing, (vm, label, node),
                "The `anti_affinity_by` of {vm} needs the label {label}, which the node {node} of "
                "the standby site lacks. Add it there, or map it with `placement.labels`");

// ---- A receiving node without its daemon ----

CLUSTERD_NOTICE(receiving_node_absent, (node),
                "{node} writes the replica disks, and its daemon is unavailable. Another node "
                "takes over when nothing on {node} can write them any more. Start its daemon, or "
                "run `clusterctl node fence {node}`");
CLUSTERD_NOTICE(receiving_node_fence_due, (outlook, remaining, plan),
                "{outlook}; the node will be fenced in {remaining} unless its daemon returns, so "
                "that another node can receive the plan {plan}");
CLUSTERD_NOTICE(fence_started_receiving_node, (node, executor, plan),
                "{executor} is fencing {node} because it receives the plan {plan}, and its daemon "
                "did not return");

}  // namespace clusterd::notice

// Notices about the resources that OCF agents activate.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Errors in the configuration.
CLUSTERD_NOTICE(resource_agent_invalid, (agent),
                "invalid agent \"{agent}\": expected a name such as ocf:heartbeat:Filesystem");
CLUSTERD_NOTICE(resource_parameter_invalid, (),
                "invalid parameter name: expected letters, digits and underscores");
CLUSTERD_NOTICE(resource_parameter_secret, (parameter),
                "{parameter} is a credential. Declare it only under `secrets`, as the path of a "
                "file");
CLUSTERD_NOTICE(resource_unknown, (resource), "unknown resource \"{resource}\"");
CLUSTERD_NOTICE(resource_repeated, (resource), "the resource {resource} is listed twice");
CLUSTERD_NOTICE(resource_same_as, (resource),
                "the resource {resource} has the same agent and parameters. Declare it once, and "
                "list it in each VM");
CLUSTERD_NOTICE(resource_in_use, (resource, node),
                "{resource} may be in use on {node}, so it cannot be deleted, and its agent, "
                "parameters and `exclusive` cannot be changed. Stop its VMs first");

// Why a VM does not start or migrate.
CLUSTERD_NOTICE(resource_held_elsewhere, (resource, node),
                "the exclusive resource {resource} may be active on {node}");
CLUSTERD_NOTICE(
    resource_not_probed, (resource, node),
    "{node} has not reported whether the exclusive resource {resource} is active there");
CLUSTERD_NOTICE(resource_not_started, (resource, node, error),
                "the resource {resource} was not started on {node}: {error}");
CLUSTERD_NOTICE(resource_starting, (resource), "starting the resource {resource}");

// History events and alarms.
CLUSTERD_NOTICE(resource_active, (resource, node), "The resource {resource} is active on {node}");
CLUSTERD_NOTICE(resource_released, (resource, node),
                "The resource {resource} has stopped on {node}");
CLUSTERD_NOTICE(resource_failed, (resource, node, error),
                "The resource {resource} has failed on {node}: {error}");
CLUSTERD_NOTICE(resource_stop_failed, (resource, node, error),
                "The resource {resource} cannot be stopped on {node}: {error}. clusterd keeps "
                "trying. Remove the cause, or run `clusterctl node fence {node} --force`");
CLUSTERD_NOTICE(resource_duplicate, (resource, nodes),
                "The exclusive resource {resource} is active on several nodes: {nodes}. Its data "
                "may be damaged");

// Rejections of log entries.
CLUSTERD_NOTICE(resource_report_stale, (resource), "the report about {resource} is outdated");

}  // namespace clusterd::notice

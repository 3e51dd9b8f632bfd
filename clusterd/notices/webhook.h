// Notices in the responses of the webhook for Alertmanager.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(webhook_malformed, (),
                "The body is not a notification of Alertmanager's webhook, version 4");
CLUSTERD_NOTICE(webhook_too_many_alerts, (limit),
                "The notification is truncated or has more than {limit} alerts. Group the alerts "
                "by `alertname` and `node`, and do not set `max_alerts`");
CLUSTERD_NOTICE(webhook_invalid_name, (alert, problem), "Cannot use the alert {alert}: {problem}");
CLUSTERD_NOTICE(webhook_unknown_node, (alert, node),
                "The alert {alert} is about no node of this cluster{node:? (%)}. Set its label "
                "`node` to the name of a node");
CLUSTERD_NOTICE(webhook_no_cluster, (), "This node has not joined a cluster yet");
CLUSTERD_NOTICE(webhook_timeout, (), "The cluster has not confirmed the alerts in time");

}  // namespace clusterd::notice

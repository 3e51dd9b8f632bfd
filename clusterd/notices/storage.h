// Notices about storage heartbeats.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(heartbeat_seen, (observer, storage), "{observer} sees its heartbeat on {storage}");

// History events and alarms.
CLUSTERD_NOTICE(storage_lost, (node, storage, error),
                "{node} has lost access to {storage}: {error}. It keeps its VMs, but receives none "
                "that require {storage}");
CLUSTERD_NOTICE(storage_restored, (node, storage), "{node} can use {storage} again");
CLUSTERD_NOTICE(heartbeat_write_failed, (node, storage, error),
                "{node} cannot write heartbeats on {storage}: {error}");
CLUSTERD_NOTICE(node_isolated_but_alive, (node, heartbeat),
                "{node} is isolated but alive: {heartbeat}");
CLUSTERD_NOTICE(fenced_node_writes_heartbeat, (node, heartbeat),
                "{node} was confirmed dead but is alive: {heartbeat}. Its VMs may be running "
                "twice; power it off manually");

}  // namespace clusterd::notice

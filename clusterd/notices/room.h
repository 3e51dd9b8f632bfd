// Notices about making room by live migration.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(room_migration, (vm, node), "{vm} to {node}");
CLUSTERD_NOTICE(room_planned, (migrations),
                "waiting for live migrations that make room: {migrations:*, then }");
CLUSTERD_NOTICE(room_almost_made, (), "waiting for other migrations to free the capacity");
CLUSTERD_NOTICE(room_kept, (vm), "the free capacity is kept for {vm}, which is more important");
CLUSTERD_NOTICE(room_shared, (vm, node, progress),
                "a start on {node} now would leave {vm} without a node; {progress}");
CLUSTERD_NOTICE(room_migration_started, (vm, source, target, waiting),
                "{vm} is migrating from {source} to {target} to make room for {waiting}");

}  // namespace clusterd::notice

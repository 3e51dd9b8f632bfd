// Notices about the recovery points that a standby site keeps for its minimum age (V8).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(plan_points_guarded, (plan, site, change),
                "{site} {change}, which would make recovery points useless before their "
                "`min_point_age`. If that is intended, add {plan} to "
                "`sites.{site}.allow_point_loss` at the standby site until the change is complete");
CLUSTERD_NOTICE(plan_peer_guards_points, (plan, site),
                "Site {site} keeps recovery points for a `min_point_age`, and a switchover would "
                "discard them. First add {plan} to `allow_point_loss` there");

// ---- The changes ----

CLUSTERD_NOTICE(guarded_handover, (), "has handed the plan over");
CLUSTERD_NOTICE(guarded_withdrawal, (), "has deleted the plan");
CLUSTERD_NOTICE(guarded_adapter, (), "has given the plan a storage adapter");
CLUSTERD_NOTICE(guarded_vm, (vm), "has removed {vm} from the plan");
CLUSTERD_NOTICE(guarded_device, (vm, device), "has removed {device} from {vm}");
CLUSTERD_NOTICE(guarded_command, (vm), "has changed the after_start command of {vm}");

}  // namespace clusterd::notice

// Notices about a configuration change that is stored in several steps (config/rollout.h).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(change_overtaken, (objects),
                "Another command has changed {objects} in the meantime");
CLUSTERD_NOTICE(change_nodes_not_asked, (cause),
                "Nothing was changed, because the nodes could not be asked which VMs, volumes and "
                "images exist: {cause}");
CLUSTERD_NOTICE(change_partly_applied, (applied, missing),
                "Applied: {applied}.{missing:? Not applied: %.} Complete volumes are kept. Run the "
                "command again to apply the rest");
CLUSTERD_NOTICE(change_maybe_applied, (objects),
                "It is not known whether these were applied: {objects}. Run the command again");
CLUSTERD_NOTICE(change_more_volumes_failed, (count),
                "{count:% more volume|% more volumes} could not be created");
CLUSTERD_NOTICE(change_awaits_volume_slot, (volume),
                "{volume} is waiting for the volume tasks of other commands");

}  // namespace clusterd::notice

// Warnings about the effect of a configuration change (engine/whatif/review.cc, ctl/config).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(review_size_only_scheduled, (),
                "this key changes only what the scheduler counts. To resize the VM, edit its "
                "domain XML");
CLUSTERD_NOTICE(review_image_not_found, (disk, error),
                "this node cannot find the image of {disk} ({error}). A node that lacks it cannot "
                "start the VM, not even in a failover");
CLUSTERD_NOTICE(review_change_needs_image, (disk, image),
                "the change of {disk} takes effect only once the VM's node has {image}");

}  // namespace clusterd::notice

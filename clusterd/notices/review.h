// Warnings about the effect of a configuration change (engine/whatif/review.cc).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(review_size_only_scheduled, (),
                "this key changes only what the scheduler counts. To resize the VM, edit its "
                "domain XML");

}  // namespace clusterd::notice

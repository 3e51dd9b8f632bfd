// Passes what membership and fencing establish about nodes to the modules of the later areas.
#pragma once

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// The observer with which every log entry is applied.
extern const NodeObserver kNodeObserver;

}  // namespace clusterd

// The operations on recovery plans as tasks (kernel/tasks.h).
#pragma once

#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

extern const TaskType kPlanOperationTask;

}  // namespace clusterd

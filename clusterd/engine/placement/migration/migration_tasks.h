// Live migrations as tasks (kernel/tasks.h). A task has the id of the VM's operation.
#pragma once

#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

extern const TaskType kMigrationTask;

}  // namespace clusterd

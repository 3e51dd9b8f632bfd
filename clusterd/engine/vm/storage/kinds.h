// The kinds of storage that vm_storage() combines. Only this module includes this header.
#pragma once

#include "clusterd/engine/vm/storage/vm_storage.h"

namespace clusterd {

[[nodiscard]] const VmStorage& mirror_storage();
[[nodiscard]] const VmStorage& resource_storage();
[[nodiscard]] const VmStorage& pair_storage();

}  // namespace clusterd

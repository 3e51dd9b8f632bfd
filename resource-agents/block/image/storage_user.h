// Access to disk files as QEMU's user, under the names of the block layer.
#pragma once

#include "clusterd/os/storage_user.h"

namespace clusterd::block {

using clusterd::ActingAs;
using clusterd::needs_qemu_user;
using clusterd::StorageUser;
using helper::Account;

}  // namespace clusterd::block

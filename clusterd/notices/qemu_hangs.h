// Notices about a hung QEMU whose storage cannot be verified.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(qemu_hang_storage_unverified, (),
                "it is not restarted because its network disk may be the cause, and no heartbeat "
                "shows that its storage works");

}  // namespace clusterd::notice

// Serves the reads and writes of clusterd-heartbeat on one object of a Ceph pool (R38).
#pragma once

#include <string>

#include "resource-agents/disks/rbd/ceph_client.h"

namespace clusterd::rbd {

// Logs in, and replies to the requests on `socket` until it is closed or one of them fails. The
// usage of clusterd-rbd describes them. `object` is POOL/[NAMESPACE/]NAME. Returns false after a
// failure, which it has reported on the socket.
[[nodiscard]] bool serve_heartbeats(const Credentials& credentials, const std::string& object,
                                    int socket);

}  // namespace clusterd::rbd

// Keeps the Corosync libraries from connecting to a local user who impersonates Corosync.
//
// Corosync's sockets have abstract names, which any user can bind while Corosync is stopped. The
// libraries do not check their peer, and they open and delete the files that the peer names.
#pragma once

#include <corosync/corotypes.h>

#include <functional>
#include <string>

namespace clusterd::corosync {

// Calls `initialize` and returns its result if root listens on the socket of `service` ("cpg",
// "cmap", ...). Otherwise returns CS_ERR_SECURITY if another user listens there, CS_ERR_LIBRARY if
// no process does, and CS_ERR_TRY_AGAIN if the listen queue stays full for two seconds.
// The threads of a process connect to one service one after the other.
[[nodiscard]] cs_error_t connect_if_trusted(const std::string& service,
                                            const std::function<cs_error_t()>& initialize);

}  // namespace clusterd::corosync

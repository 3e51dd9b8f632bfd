// The Unix socket on which an opened console waits for its one viewer. Its name is a hash of a
// ticket, because all users can list the names of sockets.
#pragma once

#include <sys/types.h>

#include "clusterd/adapters/console/channel.h"

namespace clusterd::console {

// Creates the socket of `ticket` in `run_dir`, for `user` and root only, and passes its path to
// `on_ready`. Returns the first connection, or null if `waiter` fails, and removes the socket.
// Fails, without a call of `on_ready`, if the socket cannot be created.
[[nodiscard]] Result<std::unique_ptr<Channel>> await_viewer(
    const std::string& run_dir, const std::string& ticket, uid_t user, const Waiter& waiter,
    const std::function<void(const std::string& path)>& on_ready);

// Connects to the socket of `ticket` without blocking. Fails if the ticket is wrong, used or
// expired.
[[nodiscard]] Result<Descriptor> redeem_ticket(const std::string& run_dir,
                                               const std::string& ticket);

}  // namespace clusterd::console

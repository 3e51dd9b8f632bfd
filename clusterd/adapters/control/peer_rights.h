// Who a local client is, and whether it may send changing requests: root may, and members of one
// group of this machine.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "clusterd/model/permission.h"

namespace clusterd {

// Returns the role of a client with this effective uid and gid. An administrator has the gid of
// `group`, or is listed as its member. Only /etc/group and /etc/passwd are read, because a network
// name service could block. Users that exist only in such a service use `sg GROUP -c ...`.
[[nodiscard]] Role role_of(uid_t uid, gid_t gid, const std::string& group);

// Returns the id of `group` in /etc/group, or nullopt if the file has no such group.
[[nodiscard]] std::optional<gid_t> group_id(const std::string& group);

// "alice"; "uid 1000" if only a name service in the network knows it; "root (alice)" if alice
// logged in and became root, as the kernel remembers of every process.
[[nodiscard]] std::string user_of(uid_t uid, pid_t process);

}  // namespace clusterd

// Identifies local clients and their roles. Only root and the members of one local group may send
// requests that change the cluster.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "clusterd/model/api/permission.h"

namespace clusterd::control {

// Returns the role of a client with this effective uid and gid. An administrator has the gid of
// `group`, or is listed as its member. Only /etc/group and /etc/passwd are read, because a network
// name service could block. Users that exist only in such a service use `sg GROUP -c ...`.
[[nodiscard]] Role role_of(uid_t uid, gid_t gid, const std::string& group);

// Returns the id of `group` in /etc/group, or nullopt if the file has no such group.
[[nodiscard]] std::optional<gid_t> group_id(const std::string& group);

// Returns a user's name for the history: "alice", or "uid 1000" if the user is not in /etc/passwd.
// Returns "root (alice)" if the kernel's login uid shows that alice logged in and became root.
[[nodiscard]] std::string user_of(uid_t uid, pid_t process);

}  // namespace clusterd::control

// Identifies local clients and their groups.
#pragma once

#include <sys/types.h>

#include <optional>
#include <set>
#include <string>

namespace clusterd::control {

// Returns the groups of a client with this effective uid and gid: the group with that gid, and
// those that list the user as a member. Only /etc/group and /etc/passwd are read, because a network
// name service could block. Users that exist only in such a service use `sg GROUP -c ...`.
[[nodiscard]] std::set<std::string> groups_of(uid_t uid, gid_t gid);

// Returns the id of `group` in /etc/group, or nullopt if the file has no such group.
[[nodiscard]] std::optional<gid_t> group_id(const std::string& group);

// Returns a user's name for the history: "alice", or "uid 1000" if the user is not in /etc/passwd.
// Returns "root (alice)" if the kernel's login uid shows that alice logged in and became root.
[[nodiscard]] std::string user_of(uid_t uid, pid_t process);

}  // namespace clusterd::control

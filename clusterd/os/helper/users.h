// The users as which helper programs run. Processes of one user can stop each other, so each kind
// of untrusted input has a user of its own. etc/sysusers.d/clusterd.conf creates the accounts.
#pragma once

#include <sys/types.h>

#include "clusterd/base/result.h"

namespace clusterd::helper {

struct Account {
  uid_t uid = 0;
  gid_t gid = 0;
};

struct SystemUser {
  const char* name;
  uid_t reserved_id;  // Debian and systemd assign it to no account
};

inline constexpr SystemUser kReceiverUser{"clusterd-site", 65529};
inline constexpr SystemUser kReplicatorUser{"clusterd-replica", 65528};
inline constexpr SystemUser kDhcpUser{"clusterd-dhcp", 65527};
inline constexpr SystemUser kNfsUser{"clusterd-nfs", 65526};

// Returns the user's account. If that is missing or has root's ids, it returns the reserved id for
// both the user and the group, because a failover must not depend on the user database.
[[nodiscard]] Account account_of(const SystemUser& user);

// Returns the user with its primary group. Fails if the system's user database does not have `uid`.
[[nodiscard]] Result<Account> find_account(uid_t uid);

}  // namespace clusterd::helper

#include "clusterd/os/helper/users.h"

#include <pwd.h>

#include <array>

namespace clusterd::helper {

Account account_of(const SystemUser& user) {
  passwd entry{};
  passwd* found = nullptr;
  std::array<char, 16384> buffer;
  ::getpwnam_r(user.name, &entry, buffer.data(), buffer.size(), &found);
  if (found != nullptr && entry.pw_uid != 0 && entry.pw_gid != 0)
    return {entry.pw_uid, entry.pw_gid};
  return {user.reserved_id, user.reserved_id};
}

}  // namespace clusterd::helper

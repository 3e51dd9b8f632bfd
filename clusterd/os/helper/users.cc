#include "clusterd/os/helper/users.h"

#include <pwd.h>

#include <array>
#include <string>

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

Result<Account> find_account(uid_t uid) {
  passwd entry{};
  passwd* found = nullptr;
  std::array<char, 16384> buffer;
  if (::getpwuid_r(uid, &entry, buffer.data(), buffer.size(), &found) != 0 || found == nullptr) {
    return Error{"cannot find the user with the id " + std::to_string(uid)};
  }
  return Account{uid, entry.pw_gid};
}

}  // namespace clusterd::helper

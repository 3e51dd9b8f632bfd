// Identifies local clients and their groups.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <future>
#include <optional>
#include <set>
#include <string>

namespace clusterd::control {

// Returns the groups of a client with this effective uid and gid: the user's primary group, and
// those that list the user as a member. Only /etc/group and /etc/passwd are read, because a network
// name service could block. `gid` counts only for users that /etc/passwd lacks, who select it with
// `sg GROUP -c ...`, because a process keeps its gid after its user has left the group.
[[nodiscard]] std::set<std::string> groups_of(uid_t uid, gid_t gid);

// Returns whether the system's name service lists the user as a member of the group. It returns
// false after any failure, and can block for any time.
[[nodiscard]] bool name_service_has_member(uid_t uid, gid_t gid);
using MembershipLookup = bool (*)(uid_t, gid_t);

// Follows the groups of one client. A setgid program also keeps a gid that its user has lost, so
// the name service must confirm the gid of a user that /etc/passwd lacks. For one thread at a time.
class GroupWatch {
 public:
  GroupWatch(uid_t uid, gid_t gid, MembershipLookup has_member)
      : uid_(uid), gid_(gid), has_member_(has_member) {}

  // Returns groups_of(), and asks the name service again in the background. Returns no group before
  // its first answer, after a denial, or if it has not answered for 10 s. Never waits.
  [[nodiscard]] std::set<std::string> current();
  // Returns whether the last result of current() was empty only because the first answer is due.
  [[nodiscard]] bool awaits_first_answer() const;

 private:
  uid_t uid_;
  gid_t gid_;
  MembershipLookup has_member_;
  std::optional<bool> member_;
  std::future<bool> answer_;
  std::chrono::steady_clock::time_point deadline_;  // of answer_
};

// Returns the id of `group` in /etc/group, or nullopt if the file has no such group.
[[nodiscard]] std::optional<gid_t> group_id(const std::string& group);

// Returns a user's name for the history: "alice", or "uid 1000" if the user is not in /etc/passwd.
// Returns "root (alice)" if the kernel's login uid shows that alice logged in and became root.
[[nodiscard]] std::string user_of(uid_t uid, pid_t process);

}  // namespace clusterd::control

#include "clusterd/adapters/control/peer_rights.h"

#include <grp.h>
#include <pwd.h>

#include <cstdio>
#include <memory>
#include <optional>
#include <string>

namespace clusterd::control {

namespace {

struct Closer {
  void operator()(std::FILE* file) const { std::fclose(file); }
};
using File = std::unique_ptr<std::FILE, Closer>;

// A line of /etc/group with thousands of members still fits. The buffer is not initialized,
// because touching all of its pages would cost more than the rest of a request.
constexpr std::size_t kLine = 1024 * 1024;

std::optional<std::string> user_name(uid_t uid) {
  const File file(std::fopen("/etc/passwd", "re"));
  if (!file) return std::nullopt;
  const auto buffer = std::make_unique_for_overwrite<char[]>(kLine);
  passwd entry{};
  passwd* found = nullptr;
  while (fgetpwent_r(file.get(), &entry, buffer.get(), kLine, &found) == 0) {
    if (entry.pw_uid == uid) return entry.pw_name;
  }
  return std::nullopt;
}

template <class Visit>
void for_each_group(const Visit& visit) {
  const File file(std::fopen("/etc/group", "re"));
  if (!file) return;
  const auto buffer = std::make_unique_for_overwrite<char[]>(kLine);
  ::group entry{};
  ::group* found = nullptr;
  while (fgetgrent_r(file.get(), &entry, buffer.get(), kLine, &found) == 0) visit(entry);
}

std::string user_or_number(uid_t uid) {
  return user_name(uid).value_or("uid " + std::to_string(uid));
}

}  // namespace

std::string user_of(uid_t uid, pid_t process) {
  constexpr uid_t kNoLogin = static_cast<uid_t>(-1);  // the process is not part of a login session
  const std::string user = user_or_number(uid);
  const File file(std::fopen(("/proc/" + std::to_string(process) + "/loginuid").c_str(), "re"));
  uid_t login = kNoLogin;
  if (!file || std::fscanf(file.get(), "%u", &login) != 1) return user;
  if (login == uid || login == kNoLogin) return user;
  return user + " (" + user_or_number(login) + ")";
}

std::set<std::string> groups_of(uid_t uid, gid_t gid) {
  const auto name = user_name(uid);
  std::set<std::string> groups;
  for_each_group([&](const ::group& entry) {
    if (entry.gr_gid == gid) groups.insert(entry.gr_name);
    for (char** member = entry.gr_mem; name && *member != nullptr; ++member) {
      if (*name == *member) groups.insert(entry.gr_name);
    }
  });
  return groups;
}

std::optional<gid_t> group_id(const std::string& group) {
  std::optional<gid_t> id;
  for_each_group([&](const ::group& entry) {
    if (!id && group == entry.gr_name) id = entry.gr_gid;
  });
  return id;
}

}  // namespace clusterd::control

#include "clusterd/adapters/control/peer_rights.h"

#include <grp.h>
#include <pwd.h>

#include <algorithm>
#include <atomic>
#include <climits>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

namespace clusterd::control {

namespace {

struct Closer {
  void operator()(std::FILE* file) const { std::fclose(file); }
};
using File = std::unique_ptr<std::FILE, Closer>;

// A line of /etc/group with thousands of members still fits. The buffer is not initialized,
// because touching all of its pages would cost more than the rest of a request.
constexpr std::size_t kLine = 1024 * 1024;

constexpr std::chrono::seconds kNameServiceTimeout{10};
constexpr int kMaxLookups = 64;  // threads that a hung name service can hold
std::atomic<int> running_lookups = 0;

struct LocalUser {
  std::string name;
  gid_t gid;
};

std::optional<LocalUser> local_user(uid_t uid) {
  const File file(std::fopen("/etc/passwd", "re"));
  if (!file) return std::nullopt;
  const auto buffer = std::make_unique_for_overwrite<char[]>(kLine);
  passwd entry{};
  passwd* found = nullptr;
  while (fgetpwent_r(file.get(), &entry, buffer.get(), kLine, &found) == 0) {
    if (entry.pw_uid == uid) return LocalUser{entry.pw_name, entry.pw_gid};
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
  const auto user = local_user(uid);
  return user ? user->name : "uid " + std::to_string(uid);
}

}  // namespace

bool name_service_has_member(uid_t uid, gid_t gid) {
  const auto buffer = std::make_unique_for_overwrite<char[]>(kLine);
  passwd entry{};
  passwd* found = nullptr;
  if (::getpwuid_r(uid, &entry, buffer.get(), kLine, &found) != 0 || found == nullptr) return false;
  std::vector<gid_t> groups(NGROUPS_MAX);
  int count = NGROUPS_MAX;
  return ::getgrouplist(entry.pw_name, entry.pw_gid, groups.data(), &count) > 0 &&
         std::count(groups.begin(), groups.begin() + count, gid) != 0;
}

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
  const auto user = local_user(uid);
  std::set<std::string> groups;
  for_each_group([&](const ::group& entry) {
    if (entry.gr_gid == (user ? user->gid : gid)) groups.insert(entry.gr_name);
    for (char** member = entry.gr_mem; user && *member != nullptr; ++member) {
      if (user->name == *member) groups.insert(entry.gr_name);
    }
  });
  return groups;
}

std::set<std::string> GroupWatch::current() {
  if (local_user(uid_)) return groups_of(uid_, gid_);
  const auto now = std::chrono::steady_clock::now();
  if (answer_.valid() && answer_.wait_until(now) == std::future_status::ready) {
    member_ = answer_.get();
  }
  if (!answer_.valid()) {
    if (running_lookups >= kMaxLookups) return {};
    std::packaged_task<bool()> lookup([uid = uid_, gid = gid_, has_member = has_member_] {
      const bool member = has_member(uid, gid);
      --running_lookups;
      return member;
    });
    answer_ = lookup.get_future();
    deadline_ = now + kNameServiceTimeout;
    std::thread(std::move(lookup)).detach();  // a lookup cannot be cancelled
    ++running_lookups;
  }
  return member_ == true && now < deadline_ ? groups_of(uid_, gid_) : std::set<std::string>();
}

bool GroupWatch::awaits_first_answer() const {
  return !member_.has_value() && answer_.valid() && std::chrono::steady_clock::now() < deadline_;
}

std::optional<gid_t> group_id(const std::string& group) {
  std::optional<gid_t> id;
  for_each_group([&](const ::group& entry) {
    if (!id && group == entry.gr_name) id = entry.gr_gid;
  });
  return id;
}

}  // namespace clusterd::control

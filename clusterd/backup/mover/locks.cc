#include "clusterd/backup/mover/locks.h"

#include <fmt/core.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <nlohmann/json.hpp>
#include <sstream>

#include "clusterd/backup/mover/restic.h"

namespace clusterd::mover {
namespace {

constexpr Duration kLockLifetime = std::chrono::minutes(30);  // restic's own limit
constexpr std::size_t kMaxExaminedLocks = 200;

LockProcess process_with_id(std::int64_t pid) {
  std::ifstream status(fmt::format("/proc/{}/stat", pid));
  std::string id;
  std::string name;
  std::string state;
  if (!(status >> id >> name >> state)) return LockProcess::absent;
  return name.starts_with("(restic") && state != "Z" ? LockProcess::restic : LockProcess::other;
}

// restic writes local time, as in "2026-01-31T12:00:00.123456789+01:00".
std::optional<Duration> age_of(std::string time_text) {
  if (const std::size_t dot = time_text.find('.'); dot != std::string::npos) {
    time_text.erase(dot, time_text.find_first_of("Z+-", dot) - dot);
  }
  tm parts{};
  if (::strptime(time_text.c_str(), "%Y-%m-%dT%H:%M:%S%z", &parts) == nullptr) return std::nullopt;
  const long offset = parts.tm_gmtoff;
  return std::chrono::seconds(::time(nullptr) - (::timegm(&parts) - offset));
}

std::optional<RepositoryLock> parse_lock(const std::string& text) {
  auto json = nlohmann::json::parse(text, nullptr, false);
  if (!json.is_object() || !json["hostname"].is_string() || !json["time"].is_string() ||
      !json["pid"].is_number_integer()) {
    return std::nullopt;
  }
  const auto age = age_of(json["time"].get<std::string>());
  if (!age) return std::nullopt;
  std::array<char, 256> own_name{};
  ::gethostname(own_name.data(), own_name.size() - 1);
  const auto host = json["hostname"].get<std::string>();
  return RepositoryLock{host, *age, host == own_name.data(),
                        process_with_id(json["pid"].get<std::int64_t>())};
}

}  // namespace

Unlocking plan_unlocking(const std::vector<RepositoryLock>& locks,
                         const std::vector<std::string>& off_hosts) {
  bool any_live = false;
  bool any_stale_for_restic = false;
  bool any_stale_for_us = false;
  bool would_signal = false;
  for (const RepositoryLock& lock : locks) {
    if (lock.age > kLockLifetime || (lock.is_local && lock.process == LockProcess::absent)) {
      any_stale_for_restic = true;
    } else if (lock.is_local && lock.process == LockProcess::other) {
      any_stale_for_us = would_signal = true;
    } else if (!lock.is_local && std::count(off_hosts.begin(), off_hosts.end(), lock.host) > 0) {
      any_stale_for_us = true;
    } else {
      any_live = true;
    }
  }
  if (any_stale_for_us && !any_live) return Unlocking::all;
  return any_stale_for_restic && !would_signal ? Unlocking::stale : Unlocking::none;
}

std::optional<Failure> Restic::remove_stale_locks() const {
  const ResticCall list{{"list", "locks", "--no-lock"}};
  const auto listed = run_once(list);
  if (const auto* failed = std::get_if<Failure>(&listed)) return *failed;
  std::vector<RepositoryLock> locks;
  std::istringstream ids(std::get<std::string>(listed));
  for (std::string id; ids >> id;) {
    const auto text = run_once({.arguments = {"cat", "lock", id, "--no-lock"}, .may_retry = false});
    if (const auto* failed = std::get_if<Failure>(&text)) {
      // The owner of a lock may have renewed or removed it meanwhile.
      if (failed->code == FailureCode::cancelled ||
          failed->code == FailureCode::repository_stalled) {
        return *failed;
      }
    }
    const auto* json = std::get_if<std::string>(&text);
    // A lock that cannot be read counts as the live lock of an unknown host.
    locks.push_back((json ? parse_lock(*json) : std::nullopt).value_or(RepositoryLock{}));
    if (locks.size() > kMaxExaminedLocks) return std::nullopt;
  }
  const Unlocking plan = plan_unlocking(locks, repository_.off_hosts);
  if (plan == Unlocking::none) return std::nullopt;
  ResticCall unlock{{"unlock"}};
  if (plan == Unlocking::all) {
    // Reading the locks takes seconds, in which another restic may have started.
    const auto again = run_once(list);
    if (const auto* failed = std::get_if<Failure>(&again)) return *failed;
    std::istringstream current(std::get<std::string>(again));
    for (std::string id; current >> id;) {
      if (std::get<std::string>(listed).find(id) == std::string::npos) return std::nullopt;
    }
    unlock.arguments.emplace_back("--remove-all");
  }
  const auto unlocked = run_once(unlock);
  if (const auto* failed = std::get_if<Failure>(&unlocked)) return *failed;
  return std::nullopt;
}

}  // namespace clusterd::mover

#include "clusterd/web/sessions.h"

#include <algorithm>
#include <utility>

#include "clusterd/web/api.h"

namespace clusterd::web {

void Sessions::open(std::string secret, OpId credential, Instant now) {
  const std::lock_guard lock(mutex_);
  expire(now);
  if (std::cmp_greater_equal(std::ranges::count(sessions_, credential, &Session::credential),
                             kMaxPerUser)) {
    sessions_.erase(std::ranges::find(sessions_, credential, &Session::credential));
  }
  sessions_.push_back({std::move(secret), credential, now, now});
}

std::optional<OpId> Sessions::find(const std::string& secret, Instant now) {
  const std::lock_guard lock(mutex_);
  const auto found = locate(secret, now);
  return found == sessions_.end() ? std::nullopt : std::optional(found->credential);
}

void Sessions::renew(const std::string& secret, Instant now) {
  const std::lock_guard lock(mutex_);
  if (const auto found = locate(secret, now); found != sessions_.end()) found->used = now;
}

void Sessions::close(const std::string& secret, Instant now) {
  const std::lock_guard lock(mutex_);
  if (const auto found = locate(secret, now); found != sessions_.end()) sessions_.erase(found);
}

void Sessions::expire(Instant now) {
  std::erase_if(sessions_, [&](const Session& session) {
    return now - session.used >= kIdleTimeout || now - session.opened >= kLifetime;
  });
}

std::vector<Sessions::Session>::iterator Sessions::locate(const std::string& secret, Instant now) {
  expire(now);
  return std::ranges::find_if(
      sessions_, [&](const Session& session) { return is_same_secret(session.secret, secret); });
}

}  // namespace clusterd::web

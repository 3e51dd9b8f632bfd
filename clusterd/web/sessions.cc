#include "clusterd/web/sessions.h"

#include <algorithm>
#include <utility>

#include "clusterd/web/api.h"

namespace clusterd::web {

void Sessions::open(std::string secret, Principal owner, Instant now) {
  const std::lock_guard lock(mutex_);
  expire(now);
  const auto is_own = [&](const Session& session) { return session.owner.name == owner.name; };
  if (std::cmp_greater_equal(std::ranges::count_if(sessions_, is_own), kMaxPerUser)) {
    sessions_.erase(std::ranges::find_if(sessions_, is_own));
  } else if (sessions_.size() >= kMax) {
    sessions_.erase(sessions_.begin());
  }
  sessions_.push_back({std::move(secret), std::move(owner), now, now});
}

std::optional<Principal> Sessions::find(const std::string& secret, Instant now) {
  const std::lock_guard lock(mutex_);
  const auto found = locate(secret, now);
  return found == sessions_.end() ? std::nullopt : std::optional(found->owner);
}

void Sessions::rebind(const std::string& secret, std::vector<RoleBinding> bindings, Instant now) {
  const std::lock_guard lock(mutex_);
  const auto found = locate(secret, now);
  if (found != sessions_.end()) found->owner.bindings = std::move(bindings);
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

// Sessions: the logins to this node's page. They are kept only in memory. Thread-safe.
#pragma once

#include <cstddef>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/api/principal.h"

namespace clusterd::web {

class Sessions {
 public:
  static constexpr Duration kIdleTimeout{30 * 60'000};
  static constexpr Duration kLifetime{8 * 3'600'000};
  static constexpr std::size_t kMaxPerUser = 16;
  static constexpr std::size_t kMax = 4096;  // a proxy can name any number of users

  // Opens a session with the random `secret`. At a limit, it replaces the oldest one of that user,
  // or else of all users.
  void open(std::string secret, Principal owner, Instant now);
  // Returns the owner of a session, or nullopt if the session is unknown or has expired. The
  // owner's credential may have been revoked since the login.
  [[nodiscard]] std::optional<Principal> find(const std::string& secret, Instant now);
  // Replaces the owner's bindings. It ignores an unknown or expired session.
  void rebind(const std::string& secret, std::vector<RoleBinding> bindings, Instant now);
  // Restarts the idle timeout. Like close(), it ignores an unknown or expired session.
  void renew(const std::string& secret, Instant now);
  void close(const std::string& secret, Instant now);

 private:
  struct Session {
    std::string secret;
    Principal owner;
    Instant opened;
    Instant used;
  };

  void expire(Instant now);
  [[nodiscard]] std::vector<Session>::iterator locate(const std::string& secret, Instant now);

  std::mutex mutex_;
  std::vector<Session> sessions_;  // oldest first
};

}  // namespace clusterd::web

// Sessions: the logins to this node's page. They are kept only in memory. Thread-safe.
#pragma once

#include <cstddef>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd::web {

class Sessions {
 public:
  static constexpr Duration kIdleTimeout{30 * 60'000};
  static constexpr Duration kLifetime{8 * 3'600'000};
  static constexpr std::size_t kMaxPerUser = 16;

  // Opens a session with the random `secret`. At the limit, it replaces that user's oldest one.
  void open(std::string secret, OpId credential, Instant now);
  // Returns the credential of a session, or nullopt if the session is unknown or has expired.
  [[nodiscard]] std::optional<OpId> find(const std::string& secret, Instant now);
  // Restarts the idle timeout. Like close(), it ignores an unknown or expired session.
  void renew(const std::string& secret, Instant now);
  void close(const std::string& secret, Instant now);

 private:
  struct Session {
    std::string secret;
    OpId credential;
    Instant opened;
    Instant used;
  };

  void expire(Instant now);
  [[nodiscard]] std::vector<Session>::iterator locate(const std::string& secret, Instant now);

  std::mutex mutex_;
  std::vector<Session> sessions_;  // oldest first
};

}  // namespace clusterd::web

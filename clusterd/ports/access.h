// What a front end needs in order to act for its clients. Any thread may call these functions.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/principal.h"

namespace clusterd {

// A Principal is nullopt for a wrong, unknown, revoked or expired credential. The caller
// sets Principal::source.
class Authenticator {
 public:
  virtual ~Authenticator() = default;
  [[nodiscard]] virtual std::optional<Principal> verify_token(const std::string& token) const = 0;
  // Takes tens of milliseconds, also for an unknown user. The caller must limit the attempts.
  [[nodiscard]] virtual std::optional<Principal> verify_password(
      const std::string& user, const std::string& password) const = 0;
  // Looks up Principal::credential again. A session must do so for every request.
  [[nodiscard]] virtual std::optional<Principal> find(OpId credential) const = 0;
  // Returns the hash that verify_password() needs for a new password. It takes as long.
  [[nodiscard]] virtual Result<std::string> make_hash(const std::string& password) const = 0;
};

class RequestGateway {
 public:
  using OnReply = std::function<void(const ControlReply&)>;

  virtual ~RequestGateway() = default;
  // Authorizes and executes a request. `on_reply` receives each reply, up to the first without
  // `more`. It must not block, and is called on any thread, possibly before submit() returns. The
  // caller bounds the number of its open requests.
  virtual ClientId submit(Principal principal, ControlRequest request, OnReply on_reply) = 0;
  // Ends the wait for a request, which may still take effect. A reply that is being delivered may
  // still arrive. Has no effect after the final reply.
  virtual void abandon(ClientId client) = 0;
};

}  // namespace clusterd

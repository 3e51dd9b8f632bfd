// The passwords of the web console's users, and their change (docs/design/access.md#sessions).
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "clusterd/base/text.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/principal.h"
#include "clusterd/notices/access.h"

namespace clusterd {

// Returns why `password` cannot be a new password, or nullopt.
[[nodiscard]] inline std::optional<Notice> check_new_password(const std::string& password) {
  constexpr std::size_t kShortest = 12;
  constexpr std::size_t kLongest = 256;
  if (password.size() >= kShortest && password.size() <= kLongest && !needs_escaping(password)) {
    return std::nullopt;
  }
  return notice::credential_password_invalid(kShortest, kLongest);
}

// Returns the command that replaces only the hash of a user. It is rejected unless the user still
// has the id `current`, so it can undo neither a revocation nor another change.
[[nodiscard]] inline CredentialCommand password_change(std::string user, OpId current,
                                                       std::string hash) {
  return {std::move(user), {.kind = CredentialKind::user, .hash = std::move(hash)}, false, current};
}

// Returns whether the command has the form of password_change().
[[nodiscard]] inline bool is_password_change(const CredentialCommand& command) {
  return !command.revoke && command.replaces;
}

// Returns whether `request` changes the password of `principal`, which every role may do. The front
// end must have checked the old password.
[[nodiscard]] inline bool changes_own_password(const Principal& principal,
                                               const ControlRequest& request) {
  const auto* command = std::get_if<CredentialCommand>(&request);
  return command != nullptr && is_password_change(*command) &&
         principal.credential == command->replaces;
}

}  // namespace clusterd

// The authenticated sender of a request.
#pragma once

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/roles.h"
#include "clusterd/model/ids.h"

namespace clusterd {

struct Principal {
  // For the history: "alice", "root (alice)", "uid 1000", "token ci" or "user bob".
  std::string name;
  // A local user has one for each group that has a role. Without any, the principal is a reader.
  std::vector<RoleBinding> bindings{};
  std::string source{};              // "socket, pid 4711", or the address of an HTTP client
  std::optional<OpId> credential{};  // Credential::id of a token or a user
  // For access beyond a single request. Returns the bindings as they are now, and none after a
  // logout, an expiry or a revocation. Any thread may call it, and it may read files.
  std::function<std::vector<RoleBinding>()> current_bindings{};

  // Returns the highest role of the bindings.
  [[nodiscard]] Role role() const {
    Role highest = Role::reader;
    for (const RoleBinding& binding : bindings) highest = std::max(highest, binding.role);
    return highest;
  }
};

}  // namespace clusterd

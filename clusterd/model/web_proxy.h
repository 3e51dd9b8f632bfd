// Single sign-on: a reverse proxy that this node trusts to name its users
// (docs/design/access.md#single-sign-on).
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/model/config/roles.h"

namespace clusterd {

struct WebProxy {
  std::string secret;                         // which the proxy sends; empty: no proxy is trusted
  std::map<std::string, RoleBinding> groups;  // by the name that the identity provider uses
};

// A user that the trusted proxy has authenticated.
struct ProxyUser {
  std::string name;                   // such as "sso alice", which no other kind of user can have
  std::vector<RoleBinding> bindings;  // one for each mapped group, and at least one
};

}  // namespace clusterd

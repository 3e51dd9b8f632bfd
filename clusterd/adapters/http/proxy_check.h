// Checks the headers in which a reverse proxy names its user
// (docs/design/access.md#single-sign-on).
#pragma once

#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/web_proxy.h"

namespace clusterd::http {

inline constexpr const char* kProxyUserHeader = "Clusterd-User";

struct NoProxyHeaders {};
struct ProxyDenial {
  Notice cause;
  std::string user{};  // like ProxyUser::name; empty unless the trusted proxy has named the user
};
using ProxyResult = std::variant<NoProxyHeaders, ProxyUser, ProxyDenial>;

// Returns the user that the names and values in `headers` prove. A request with any header of the
// proxy is denied unless it has the secret, a valid user, a mapped group, and none of them twice.
// If a proxy is trusted, a request with X-Forwarded-For needs them too.
[[nodiscard]] ProxyResult check_proxy_headers(
    const WebProxy& proxy, const std::vector<std::pair<std::string, std::string>>& headers);

}  // namespace clusterd::http

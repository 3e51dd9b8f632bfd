#include "clusterd/adapters/http/proxy_check.h"

#include <gnutls/gnutls.h>

#include <algorithm>
#include <set>

#include "clusterd/base/text.h"
#include "clusterd/notices/web.h"

namespace clusterd::http {
namespace {

constexpr const char* kProxySecretHeader = "Clusterd-Proxy-Secret";
constexpr const char* kProxyGroupsHeader = "Clusterd-Groups";
constexpr std::size_t kMaxProxyUser = 128;

// A comma after a backslash belongs to the name, so the group "x,admins" is never "admins" if the
// proxy escapes it.
std::set<std::string> split_groups(const std::string& list) {
  std::set<std::string> groups;
  std::string name;
  for (const char c : list) {
    if (c == ',' && !name.ends_with('\\')) {
      groups.insert(trimmed(std::exchange(name, {})));
    } else {
      name += c;
    }
  }
  groups.insert(trimmed(name));
  return groups;
}

}  // namespace

ProxyResult check_proxy_headers(const WebProxy& proxy,
                                const std::vector<std::pair<std::string, std::string>>& headers) {
  bool any = false;
  const char* repeated = nullptr;
  const auto value_of = [&](const char* wanted) {
    std::vector<std::string> values;
    for (const auto& [name, value] : headers) {
      if (lower_ascii(name) == lower_ascii(wanted)) values.push_back(value);
    }
    any = any || !values.empty();
    if (values.size() > 1) repeated = wanted;
    return values.empty() ? std::string() : values.front();
  };
  const std::string secret = value_of(kProxySecretHeader);
  const std::string name = value_of(kProxyUserHeader);
  const std::string groups = value_of(kProxyGroupsHeader);
  // A client can make Apache drop these three, by listing them in its header Connection.
  const bool forwarded = std::ranges::any_of(
      headers, [](const auto& header) { return lower_ascii(header.first) == "x-forwarded-for"; });
  if (!any && (proxy.secret.empty() || !forwarded)) return NoProxyHeaders{};
  if (repeated != nullptr) return ProxyDenial{notice::proxy_header_repeated(repeated)};
  if (proxy.secret.empty() || secret.size() != proxy.secret.size() ||
      gnutls_memcmp(secret.data(), proxy.secret.data(), secret.size()) != 0) {
    return ProxyDenial{notice::proxy_not_trusted()};
  }
  // This also rejects two names that a proxy has joined with a comma, and Apache's "(null)".
  if (name.empty() || name.size() > kMaxProxyUser || !is_plain_text(name, "._-@+'=|:/\\")) {
    return ProxyDenial{notice::proxy_user_invalid(kMaxProxyUser)};
  }
  ProxyUser user{"sso " + name, {}};
  for (const std::string& group : split_groups(groups)) {
    if (proxy.groups.contains(group)) user.bindings.push_back(proxy.groups.at(group));
  }
  if (user.bindings.empty()) return ProxyDenial{notice::proxy_user_without_role(name), user.name};
  return user;
}

}  // namespace clusterd::http

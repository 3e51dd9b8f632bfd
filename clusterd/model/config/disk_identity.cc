#include "clusterd/model/config/disk_identity.h"

#include <algorithm>
#include <set>

namespace clusterd {
namespace {

std::set<std::string_view> servers_of(std::string_view identity) {
  std::set<std::string_view> servers;
  std::size_t start = without_servers(identity).size() + kServersMark.size();
  while (start < identity.size()) {
    const std::size_t end = std::min(identity.find(',', start), identity.size());
    servers.insert(identity.substr(start, end - start));
    start = end + 1;
  }
  return servers;
}

}  // namespace

std::string_view without_servers(std::string_view identity) {
  if (identity.starts_with('/') || identity.starts_with("volume:")) return identity;
  return identity.substr(0, identity.rfind(kServersMark));
}

bool is_same_disk(std::string_view a, std::string_view b) {
  if (a == b) return true;
  if (without_servers(a) != without_servers(b)) return false;
  const auto ours = servers_of(a);
  const auto theirs = servers_of(b);
  const auto is_common = [&](std::string_view server) { return theirs.contains(server); };
  return ours.empty() || theirs.empty() || std::any_of(ours.begin(), ours.end(), is_common);
}

}  // namespace clusterd

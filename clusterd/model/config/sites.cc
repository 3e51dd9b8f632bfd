#include "clusterd/model/config/sites.h"

#include <algorithm>
#include <charconv>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"

namespace clusterd {
namespace {

bool is_site_host(std::string_view text) {
  for (;;) {
    const std::size_t dot = text.find('.');
    if (!is_name(text.substr(0, dot))) return false;
    if (dot == text.npos) return true;
    text.remove_prefix(dot + 1);
  }
}

// QEMU reads what follows ':' or '@' in the name of an RBD image as options or as a snapshot.
bool is_plain_location(std::string_view location) {
  const bool is_rbd = location.starts_with("rbd:");
  if (!is_rbd && !location.starts_with('/')) return false;
  if (sanitize_line(location, limits::kDetail) != location) return false;
  location.remove_prefix(is_rbd ? 4 : 1);
  if (is_rbd && location.find_first_of(":@\\ ") != location.npos) return false;
  for (;;) {
    const std::size_t slash = location.find('/');
    const std::string_view part = location.substr(0, slash);
    if (part.empty() || part.starts_with('.') || part.ends_with(' ')) return false;
    if (slash == location.npos) return true;
    location.remove_prefix(slash + 1);
  }
}

}  // namespace

std::optional<SiteAddress> parse_site_address(std::string_view text) {
  if (IpAddress::parse(text)) return SiteAddress{std::string(text)};
  const bool bracketed = text.starts_with('[');
  const std::size_t end = text.find(bracketed ? ']' : ':');
  if (bracketed && end == text.npos) return std::nullopt;
  SiteAddress address{std::string(bracketed ? text.substr(1, end - 1) : text.substr(0, end))};
  if (bracketed ? !IpAddress::parse(address.host) : !is_site_host(address.host)) {
    return std::nullopt;
  }
  text.remove_prefix(address.host.size() + (bracketed ? 2 : 0));
  if (text.empty()) return address;
  const char* last = text.data() + text.size();
  const auto port = std::from_chars(text.data() + 1, last, address.port);
  const bool valid = text.front() == ':' && port.ec == std::errc() && port.ptr == last;
  return valid && address.port != 0 ? std::optional(address) : std::nullopt;
}

bool allows_path(const Site& site, std::string_view location) {
  std::string_view journal = site.journal_dir;
  while (journal.ends_with('/')) journal.remove_suffix(1);
  if (!journal.empty() && (std::string(location) + "/").starts_with(std::string(journal) + "/")) {
    return false;
  }
  return std::ranges::any_of(site.allow_paths, [&](const std::string& prefix) {
    if (!location.starts_with(prefix)) return false;
    if (location == prefix) return !prefix.ends_with('/');  // one device or file
    // The prefix is the operator's own, and may have hidden directories.
    const std::string root = prefix.starts_with('/') ? "/" : "rbd:";
    return is_plain_location(root + std::string(location.substr(prefix.size())));
  });
}

std::string map_location(const RecoveryPlan& plan, std::string_view location) {
  // A longer prefix sorts after a shorter one.
  for (auto mapping = plan.disks.rbegin(); mapping != plan.disks.rend(); ++mapping) {
    if (!location.starts_with(mapping->first)) continue;
    return mapping->second + std::string(location.substr(mapping->first.size()));
  }
  return std::string(location);
}

}  // namespace clusterd

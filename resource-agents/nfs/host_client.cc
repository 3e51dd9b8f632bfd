#include "resource-agents/nfs/host_client.h"

#include <mntent.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <fstream>
#include <map>
#include <memory>
#include <sstream>
#include <utility>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "clusterd/os/file.h"
#include "resource-agents/nfs/release_protocol.h"

namespace clusterd::nfs {
namespace {

constexpr std::size_t kMaxHostNames = 4;

// The options are those of nfs_show_options() in Linux's fs/nfs/super.c.
NfsMount parse_nfs4_options(const std::string& text) {
  std::map<std::string, std::string> options;
  std::istringstream list(text);
  for (std::string option; std::getline(list, option, ',');) {
    const std::size_t equals = option.find('=');
    if (equals != std::string::npos) options[option.substr(0, equals)] = option.substr(equals + 1);
  }
  NfsMount mount;
  const std::string& address = options["addr"];
  const std::string& port = options["port"];
  mount.server = (address.find(':') == std::string::npos ? address : "[" + address + "]") + ":" +
                 (port.empty() || port == "0" ? "2049" : port);
  if (const std::string& version = options["vers"]; version.starts_with("4.")) {
    std::from_chars(version.data() + 2, version.data() + version.size(), mount.minor_version);
  }
  if (mount.minor_version == 0) {
    mount.obstacle = NfsObstacle::version;
  } else if (options["sec"].starts_with("krb5") || options["xprtsec"].ends_with("tls")) {
    mount.obstacle = NfsObstacle::security;
  } else if (!options["proto"].starts_with("tcp") || !IpAddress::parse(address)) {
    mount.obstacle = NfsObstacle::transport;  // also a zone, which means nothing on another host
  }
  return mount;
}

// Returns the text without the line break that the kernel appends, or nothing for a missing file.
Result<std::string> read_value(const std::string& path) {
  std::ifstream file(path);  // read_file() relies on the size, which procfs does not report
  if (!file && errno != ENOENT) return system_error("cannot read " + path, errno);
  std::ostringstream content;
  content << file.rdbuf();
  std::string value = content.str();
  if (value.ends_with('\n')) value.pop_back();
  return value;
}

// Returns the last distinct names, of which the current one is the most likely.
std::vector<std::string> possible_host_names(const std::string& recorded) {
  utsname host{};
  ::uname(&host);  // fails only for a bad pointer
  std::vector<std::string> names;
  std::istringstream lines(recorded + "\n" + static_cast<const char*>(host.nodename));
  for (std::string name; std::getline(lines, name);) {
    if (name.empty() || name.size() >= sizeof host.nodename || name != sanitize_line(name))
      continue;
    std::erase(names, name);
    names.push_back(name);
    if (names.size() > kMaxHostNames) names.erase(names.begin() + 1);  // most mounts have the first
  }
  return names;
}

}  // namespace

Result<std::vector<Mount>> read_mounts(const std::string& table) {
  const std::unique_ptr<FILE, int (*)(FILE*)> file(::setmntent(table.c_str(), "re"), &::endmntent);
  if (!file) return system_error("cannot read " + table, errno);
  std::vector<Mount> mounts;
  mntent entry{};
  std::array<char, 16384> buffer{};
  while (::getmntent_r(file.get(), &entry, buffer.data(), buffer.size()) != nullptr) {
    const bool is_nfs4 = std::string_view(entry.mnt_type) == "nfs4";
    mounts.push_back({entry.mnt_dir, is_nfs4 ? parse_nfs4_options(entry.mnt_opts) : NfsMount{}});
  }
  return mounts;
}

std::string server_of(const std::vector<Mount>& mounts, const std::string& path) {
  std::string server;
  std::size_t longest = 0;
  for (const Mount& mount : mounts) {  // a later mount covers an earlier one
    const std::string prefix = mount.point.ends_with('/') ? mount.point : mount.point + "/";
    if (prefix.size() < longest || !(path + "/").starts_with(prefix)) continue;
    longest = prefix.size();
    server = mount.nfs.server;
  }
  return server;
}

Result<HostClient> read_host_client(const HostFiles& files) {
  const auto boot_id = read_value(files.boot_id);
  if (!boot_id) return boot_id.error();
  const auto kernel = Uuid::parse(trimmed(boot_id.value()));
  if (!kernel) return Error{files.boot_id + " does not contain a UUID"};
  auto mounts = read_mounts(files.mounts);
  if (!mounts) return mounts.error();
  const auto identifier = read_value(files.identifier);
  if (!identifier) return identifier.error();
  // The order is that of nfs4_get_uniquifier() in Linux's fs/nfs/nfs4proc.c.
  const bool is_overridden = !identifier.value().empty() && identifier.value() != "(null)";
  const auto unique_id = is_overridden ? identifier : read_value(files.unique_id);
  if (!unique_id) return unique_id.error();
  const auto names = read_value(files.host_names);
  if (!names) return names.error();
  return HostClient{BootId{*kernel}, std::move(mounts).value(), unique_id.value(),
                    possible_host_names(names.value()), ::access(files.keytab.c_str(), F_OK) == 0};
}

ReportNfsClient report_of(const HostClient& client) {
  // With a keytab, the kernel manages its lease with Kerberos, even for a mount with sec=sys.
  NfsObstacle of_host = NfsObstacle::none;
  if (!client.has_owner_of_boot() || client.host_names.empty()) of_host = NfsObstacle::usual_owner;
  if (client.has_keytab) of_host = NfsObstacle::security;
  std::map<std::pair<std::string, std::uint32_t>, NfsObstacle> servers;
  for (const Mount& mount : client.mounts) {
    if (mount.nfs.server.empty()) continue;
    NfsObstacle& obstacle = servers[{mount.nfs.server, mount.nfs.minor_version}];
    obstacle = std::max({obstacle, mount.nfs.obstacle, of_host});
  }
  ReportNfsClient report{client.kernel, {}};
  for (const auto& [key, obstacle] : servers) {
    const auto& [server, minor_version] = key;
    const bool has_owners = obstacle == NfsObstacle::none;
    // A server is left out rather than reported with only some of its owners.
    if (report.mounts.size() + (has_owners ? client.host_names.size() : 1) > kMaxNfsMounts) break;
    if (!has_owners) {
      report.mounts.push_back({server, minor_version, "", obstacle});
      continue;
    }
    for (const std::string& name : client.host_names) {
      report.mounts.push_back({server, minor_version,
                               owner_of_boot(minor_version, client.kernel.str(), name), obstacle});
    }
  }
  return report;
}

}  // namespace clusterd::nfs

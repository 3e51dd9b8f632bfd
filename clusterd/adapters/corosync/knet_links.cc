#include "clusterd/adapters/corosync/knet_links.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netdb.h>
#include <netinet/in.h>

#include <algorithm>
#include <cstring>
#include <vector>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"

namespace clusterd::corosync {
namespace {

constexpr std::uint16_t kFirstKnetPort = 5405;  // of link 0; see mcastport in corosync.conf(5)

// Resolves a name as Corosync does; see ip_version in corosync.conf(5).
Result<std::string> resolve_link_address(const std::string& name, const std::string& ip_version) {
  std::vector<int> families{AF_INET6, AF_INET};
  if (ip_version.starts_with("ipv4")) std::ranges::reverse(families);
  if (ip_version == "ipv4" || ip_version == "ipv6") families.pop_back();
  int status = 0;
  for (const int family : families) {
    addrinfo hints{};
    hints.ai_family = family;
    hints.ai_socktype = SOCK_DGRAM;
    addrinfo* found = nullptr;
    status = ::getaddrinfo(name.c_str(), nullptr, &hints, &found);
    if (status != 0) continue;
    char text[NI_MAXHOST] = {};
    status = ::getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof text, nullptr, 0,
                           NI_NUMERICHOST);
    ::freeaddrinfo(found);
    if (status == 0) return std::string(text);
  }
  return Error{"cannot resolve the link address " + name + ": " + ::gai_strerror(status)};
}

Result<std::string> resolve_once(const LinkPath& path, const std::string& name,
                                 const std::string& ip_version, const KnetLinks* before) {
  const bool is_known = before != nullptr && before->endpoints.contains(path) &&
                        before->endpoints.at(path).name == name;
  return is_known ? before->endpoints.at(path).address : resolve_link_address(name, ip_version);
}

// Without a route, the link is down, and any value will do until the links are read again.
std::uint32_t route_mtu(const std::string& address) {
  constexpr int kLargestFrame = 9216;
  const sockaddr_storage to = socket_address(address, kFirstKnetPort);
  const bool v4 = to.ss_family == AF_INET;
  const Descriptor socket(::socket(to.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  int mtu = 0;
  socklen_t size = sizeof mtu;
  const bool known =
      ::connect(socket.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) == 0 &&
      ::getsockopt(socket.get(), v4 ? IPPROTO_IP : IPPROTO_IPV6, v4 ? IP_MTU : IPV6_MTU, &mtu,
                   &size) == 0;
  return known ? static_cast<std::uint32_t>(std::min(mtu, kLargestFrame)) : kSmallestPacket;
}

Result<std::string> read_knet_key(cmap_handle_t cmap) {
  if (!is_authenticated(cmap)) return std::string();
  std::string path = string_at(cmap, "totem.keyfile");
  if (path.empty()) {
    std::string inline_key = string_at(cmap, "totem.key");
    if (!inline_key.empty()) return inline_key;
    return read_authkey();
  }
  auto key = read_file(path);
  if (!key) return key.error();
  if (key.value().value_or("").empty()) return Error{"Corosync's key " + path + " is missing"};
  return *std::move(key).value();
}

Status read_endpoints(cmap_handle_t cmap, const Nodelist& list, const KnetLinks* before,
                      KnetLinks& links) {
  const std::string transport = string_at(cmap, "totem.transport");
  if (!transport.empty() && transport != "knet") return ok_status();
  const std::string ip_version = string_at(cmap, "totem.ip_version");
  const Cmap statistics(CMAP_MAP_STATS);
  for (const auto& [id, node] : list.nodes) {
    for (const auto& [link, name] : node.addresses) {
      const LinkPath path{id, link};
      const Result<std::string> address = resolve_once(path, name, ip_version, before);
      if (!address) return address.error();
      auto port = static_cast<std::uint16_t>(kFirstKnetPort + link);
      // Both calls leave their last argument unchanged if the key is missing.
      cmap_get_uint16(cmap, fmt::format("totem.interface.{}.mcastport", link).c_str(), &port);
      std::uint8_t connected = 0;
      const std::string key = fmt::format("stats.knet.node{}.link{}.connected", id.value, link);
      cmap_get_uint8(statistics.get(), key.c_str(), &connected);
      links.endpoints[path] = {name, address.value(), port, route_mtu(address.value())};
      if (connected != 0) links.connected.insert(path);
    }
  }
  return ok_status();
}

// Adds a node that this host does not reach through knet.
Status add_listed_node(NodeId id, const std::string& name,
                       const std::vector<std::string>& addresses, const std::string& ip_version,
                       const KnetLinks* before, KnetLinks& links) {
  links.names[id] = name;
  for (std::size_t link = 0; link < addresses.size(); ++link) {
    const LinkPath path{id, static_cast<std::uint8_t>(link)};
    const Result<std::string> address = resolve_once(path, addresses[link], ip_version, before);
    if (!address) return address.error();
    links.endpoints[path] = {addresses[link], address.value()};
    links.connected.insert(path);
  }
  return ok_status();
}

Result<KnetLinks> read_voters(bool on_satellite, const KnetLinks* before) {
  if (!on_satellite) {
    auto running = read_knet_links(before);
    if (!running) return running.error();
    if (!running.value()) return Error{"Corosync is not running"};
    return *std::move(running).value();
  }
  const auto conf = read_corosync_conf();
  if (!conf) return conf.error();
  const auto key = read_authkey();
  if (!key) return key.error();
  KnetLinks links;
  links.key = key.value();
  for (const CorosyncNode& voter : conf.value().voters()) {
    links.votes[NodeId(voter.id)] = 1;
    const Status added = add_listed_node(NodeId(voter.id), voter.name, voter.addresses,
                                         conf.value().value("totem.ip_version"), before, links);
    if (!added) return added.error();
  }
  return links;
}

}  // namespace

sockaddr_storage socket_address(const std::string& address, std::uint16_t port) {
  sockaddr_storage result{};
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_DGRAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(address.c_str(), std::to_string(port).c_str(), &hints, &found) == 0) {
    std::memcpy(&result, found->ai_addr, found->ai_addrlen);
    ::freeaddrinfo(found);
  }
  return result;
}

std::string numeric_address(const sockaddr_storage& address) {
  constexpr std::string_view kMappedIpv4 = "::ffff:";
  char text[NI_MAXHOST] = {};  // stays empty after a failure
  ::getnameinfo(reinterpret_cast<const sockaddr*>(&address), sizeof address, text, sizeof text,
                nullptr, 0, NI_NUMERICHOST);
  return text + (std::string_view(text).starts_with(kMappedIpv4) ? kMappedIpv4.size() : 0);
}

Result<std::string> read_corosync_key() {
  const auto satellite = read_satellite_id();
  if (!satellite) return satellite.error();
  if (satellite.value()) return read_authkey();
  const Cmap cmap;
  if (cmap.code() != CS_OK) return corosync_error("libcmap: cannot connect", cmap.code());
  auto key = read_knet_key(cmap.get());
  // A key also appears to be missing if Corosync has just exited.
  if (number_at(cmap.get(), "runtime.config.totem.token", 0) == 0) {
    return Error{"Corosync has stopped while its key was read"};
  }
  return key;
}

Result<std::optional<KnetLinks>> read_knet_links(const KnetLinks* before) {
  const std::optional<KnetLinks> not_running;
  const Cmap cmap;
  if (cmap.code() != CS_OK) return not_running;
  const auto list = read_nodelist(cmap.get());
  if (!list) return not_running;
  KnetLinks links;
  for (const auto& [id, node] : list.value().nodes) {
    links.names[id] = node.name;
    links.votes[id] = node.votes;
  }
  if (Status read = read_endpoints(cmap.get(), list.value(), before, links); !read)
    return read.error();
  auto key = read_knet_key(cmap.get());
  if (!key) return key.error();
  links.key = std::move(key).value();
  // A key also appears to be missing if Corosync has just exited.
  if (number_at(cmap.get(), "runtime.config.totem.token", 0) == 0) return not_running;
  return std::optional(std::move(links));
}

Result<KnetLinks> read_links_of_all_nodes(const KnetLinks* before) {
  const auto self = read_satellite_id();
  if (!self) return self.error();
  const auto section = read_satellite_section();
  if (!section) return section.error();
  if (self.value() && !section.value().satellites.contains(*self.value())) {
    return unlisted_satellite(*self.value());
  }
  auto voters = read_voters(self.value().has_value(), before);
  if (!voters) return voters;
  KnetLinks links = std::move(voters).value();
  for (const auto& [id, listing] : section.value().satellites) {
    const Status added = add_listed_node(id, listing.name, listing.addresses, "", before, links);
    if (!added) return added.error();
  }
  return links;
}

Result<std::set<std::string>> read_link_addresses() {
  const auto satellite = read_satellite_id();
  if (!satellite) return satellite.error();
  const auto conf = read_corosync_conf();
  if (!conf) return conf.error();
  std::set<std::string> addresses;
  for (const CorosyncNode& node :
       satellite.value() ? conf.value().all_nodes() : conf.value().satellites()) {
    addresses.insert(node.addresses.begin(), node.addresses.end());
  }
  if (satellite.value()) return addresses;
  const auto list = read_nodelist();
  if (!list) return list.error();
  for (const auto& [id, node] : list.value().nodes) {
    for (const auto& [link, address] : node.addresses) addresses.insert(address);
  }
  return addresses;
}

// Corosync keeps both values, so that the next daemon can restore the configured one. A reload of
// corosync.conf replaces the lowered value, which is then lowered again.
Status limit_knet_mtu(std::optional<std::uint32_t> mtu) {
  constexpr const char* kMtu = "totem.knet_mtu";
  constexpr const char* kLowered = "clusterd.knet_mtu.lowered";
  constexpr const char* kConfigured = "clusterd.knet_mtu.configured";
  const Cmap cmap;
  if (cmap.code() != CS_OK) return corosync_error("libcmap: cannot connect", cmap.code());
  const cmap_handle_t map = cmap.get();
  const std::uint32_t current = number_at(map, kMtu, 0);  // 0: automatic
  const bool is_lowered = current != 0 && current == number_at(map, kLowered, 0);
  const std::uint32_t configured = is_lowered ? number_at(map, kConfigured, 0) : current;
  const std::uint32_t wanted = mtu && (configured == 0 || *mtu < configured) ? *mtu : configured;
  if (wanted == current) return ok_status();
  if (number_at(map, "runtime.config.totem.knet_mtu", UINT32_MAX) == UINT32_MAX) {
    return Error{"this version of Corosync cannot lower its MTU; version 3.1.7 can"};
  }
  cs_error_t code = cmap_set_uint32(map, kConfigured, configured);
  if (code == CS_OK) code = cmap_set_uint32(map, kLowered, wanted == configured ? 0 : wanted);
  if (code == CS_OK) code = cmap_set_uint32(map, kMtu, wanted);
  if (code != CS_OK) return corosync_error("libcmap: cannot set totem.knet_mtu", code);
  return ok_status();
}

// Only incoming packets are dropped, because knet treats an error of sendmsg() as a failure.
Status block_links(const KnetLinks& links, const std::set<LinkPath>& blocked) {
  std::string script = "add table inet clusterd_links; delete table inet clusterd_links\n";
  if (!blocked.empty()) {
    script += R"(table inet clusterd_links {
  set v4 { type ipv4_addr . inet_service; flags timeout; }
  set v6 { type ipv6_addr . inet_service; flags timeout; }
  chain input {
    type filter hook input priority filter - 10
    meta l4proto { udp, sctp } ip saddr . th dport @v4 drop
    meta l4proto { udp, sctp } ip6 saddr . th dport @v6 drop
  }
}
)";
  }
  for (const LinkPath& path : blocked) {
    const LinkEndpoint& from = links.endpoints.at(path);
    script += fmt::format("add element inet clusterd_links {} {{ {} . {} timeout {}ms }}\n",
                          from.address.find(':') == std::string::npos ? "v4" : "v6",
                          from.address.substr(0, from.address.find('%')), from.port,
                          kBlockLifetime.count());
  }
  const auto ran = run_tool({"nft", script}, Duration(5000), ToolStderr::captured);
  if (!ran) return ran.error().in("cannot block a link");
  if (!ran.value().succeeded) return Error{"cannot block a link: nft: " + ran.value().output};
  return ok_status();
}

}  // namespace clusterd::corosync

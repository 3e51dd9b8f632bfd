#include "clusterd/config/guest_network.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <regex>

#include "clusterd/config/quoted_yaml.h"
#include "clusterd/domain/generated_domain.h"
#include "clusterd/notices/guest.h"

namespace clusterd::config {
namespace {

constexpr unsigned kAddressBits = 128;
constexpr unsigned kIpv4Offset = 96;  // of its bits in an IpAddress
// Above the metrics that guests give to a route without one, of which the highest is 1024.
constexpr unsigned kStandbyMetric = 2000;

bool is_ipv6_text(const std::string& address) {
  return address.find(':') != address.npos;
}

IpAddress with_host_bits(IpAddress address, unsigned prefix, bool value) {
  for (unsigned bit = prefix; bit < kAddressBits; ++bit) {
    std::uint8_t& byte = address.bytes.at(bit / 8);
    const unsigned mask = 0x80U >> bit % 8;
    byte = static_cast<std::uint8_t>(value ? byte | mask : byte & ~mask);
  }
  return address;
}

bool is_in_range(const IpAddress& address, const char* range) {
  return IpNetwork::parse(range)->contains(address);
}

// Excludes unspecified, loopback, multicast and broadcast addresses, and IPv4-mapped ones.
bool is_host_address(const std::string& text) {
  static constexpr std::array kRanges{"0.0.0.0/8",       "127.0.0.0/8", "224.0.0.0/4",
                                      "255.255.255.255", "::/127",      "ff00::/8"};
  const auto address = IpAddress::parse(text);
  return address && address->is_ipv4() != is_ipv6_text(text) &&
         std::ranges::none_of(kRanges, [&](auto range) { return is_in_range(*address, range); });
}

// IPv6 has none, and neither has a /31 or a /32 (RFC 3021).
std::optional<IpAddress> broadcast_of(const GuestAddress& address) {
  if (!address.host.is_ipv4() || address.subnet.prefix > kAddressBits - 2) return std::nullopt;
  return with_host_bits(address.host, address.subnet.prefix, true);
}

template <class Predicate>
bool any_guest_address(const DeclaredNetwork& network, const Predicate& matches) {
  return std::ranges::any_of(network.address, [&](const std::string& text) {
    const auto address = GuestAddress::parse(text);
    return address && matches(*address);
  });
}

// Writes the routes of the interfaces, and ranks their default routes.
class GuestRoutes {
 public:
  explicit GuestRoutes(const VmHardware& hardware) {
    for (const auto& [name, network] : hardware.networks) {
      for (const std::string& gateway : network.gateway) ipv4_gateways_ += !is_ipv6_text(gateway);
    }
  }

  std::string of_dhcp() {
    const unsigned rank = ipv4_gateways_ + dhcp_interfaces_++;
    if (rank == 0) return "";
    return fmt::format("    dhcp4-overrides: {{route-metric: {}}}\n", kStandbyMetric + rank);
  }

  // Only netplan gets this text as it is, and the form must survive cloud-init's other renderers:
  // - They drop `on-link`, so a gateway outside the subnet has a route of its own.
  // - ifupdown ties a route to its interface only with the deprecated `gateway4` or `gateway6`.
  //   Version 22.4 also turns a route to ::/0 into one to ::/64.
  // - Version 25.1 fails for NetworkManager if the first route of an IP version has a metric.
  std::string of_gateways(const DeclaredNetwork& network) {
    std::string keys;
    std::string routes;
    for (const std::string& gateway : network.gateway) {
      const bool is_ipv6 = is_ipv6_text(gateway);
      const bool is_outside = !is_in_subnet(network, gateway);
      const unsigned rank = ranks_.at(is_ipv6)++;
      if (is_outside || rank != 0) {
        // `scope` is for netplan. Without that, cloud-init warns about the key, and ignores it.
        routes +=
            fmt::format("      - {{to: {}, via: \"{}\"{}}}\n",
                        quoted_yaml(gateway + (is_ipv6 ? "/128" : "/32")),
                        is_ipv6 ? "::" : "0.0.0.0", is_outside && !is_ipv6 ? ", scope: link" : "");
      }
      if (rank == 0 && (is_outside || is_ipv6)) {
        keys += fmt::format("    gateway{}: {}\n", is_ipv6 ? 6 : 4, quoted_yaml(gateway));
        continue;
      }
      routes += fmt::format("      - {{to: \"{}\", via: {}{}}}\n", is_ipv6 ? "::/0" : "0.0.0.0/0",
                            quoted_yaml(gateway),
                            rank == 0 ? "" : fmt::format(", metric: {}", kStandbyMetric + rank));
    }
    return routes.empty() ? keys : keys + "    routes:\n" + routes;
  }

 private:
  unsigned ipv4_gateways_ = 0;
  unsigned dhcp_interfaces_ = 0;
  std::array<unsigned, 2> ranks_{};  // of the next gateway of IPv4 and of IPv6
};

}  // namespace

std::optional<GuestAddress> GuestAddress::parse(const std::string& text) {
  static const std::regex kForm("([^/]+)/([0-9]{1,3})");
  std::smatch parts;
  if (!std::regex_match(text, parts, kForm)) return std::nullopt;
  const auto host = IpAddress::parse(parts.str(1));
  if (!host) return std::nullopt;
  const auto length = static_cast<unsigned>(std::stoi(parts.str(2)));
  const unsigned prefix = length + (host->is_ipv4() ? kIpv4Offset : 0);
  if (prefix > kAddressBits) return std::nullopt;
  return GuestAddress{*host, {with_host_bits(*host, prefix, false), prefix}};
}

bool has_address_for(const DeclaredNetwork& network, const std::string& gateway) {
  return std::ranges::any_of(network.address, [&](const std::string& address) {
    return is_ipv6_text(address) == is_ipv6_text(gateway);
  });
}

bool is_in_subnet(const DeclaredNetwork& network, const std::string& gateway) {
  const auto address = IpAddress::parse(gateway);
  return address && any_guest_address(network, [&](const GuestAddress& own) {
           return own.subnet.contains(*address);
         });
}

std::vector<Notice> check_guest_addresses(const DeclaredNetwork& network) {
  std::vector<Notice> problems;
  for (const std::string& text : network.address) {
    const auto address = GuestAddress::parse(text);
    if (!address) continue;
    const auto broadcast = broadcast_of(*address);
    const bool has_prefix = address->subnet.prefix != (address->host.is_ipv4() ? kIpv4Offset : 0);
    if (!has_prefix || !is_host_address(text.substr(0, text.find('/')))) {
      problems.push_back(notice::guest_address_unusable(text));
    } else if (broadcast &&
               (address->host == *broadcast || address->host == address->subnet.first)) {
      problems.push_back(notice::guest_address_reserved(text));
    }
  }
  return problems;
}

std::vector<Notice> check_guest_gateways(const DeclaredNetwork& network) {
  std::vector<Notice> problems;
  for (const std::string& gateway : network.gateway) {
    const auto is_own = [address = IpAddress::parse(gateway)](const GuestAddress& own) {
      return own.host == address || broadcast_of(own) == address;
    };
    if (!is_host_address(gateway) || any_guest_address(network, is_own)) {
      problems.push_back(notice::guest_gateway_unusable(gateway));
    } else if (!has_address_for(network, gateway)) {
      problems.push_back(notice::guest_gateway_family(gateway));
    }
  }
  return problems;
}

std::string network_config_of(const VmHardware& hardware, bool is_clone) {
  std::string text = "version: 2\nethernets:\n";
  GuestRoutes routes(hardware);
  for (const auto& [name, network] : hardware.networks) {
    text += fmt::format("  {0}:\n    match: {{macaddress: {1}}}\n    set-name: {0}\n", name,
                        quoted_yaml(domain::mac_address(hardware, name)));
    if (network.address.empty()) {
      text += "    dhcp4: true\n" + routes.of_dhcp();
      // By default, the client would identify itself by the machine id of the original.
      if (is_clone) text += "    dhcp-identifier: mac\n";
      continue;
    }
    // Version 22.4 gives the routes to the IP version of the first address.
    std::vector<std::string> addresses = network.address;
    std::ranges::stable_sort(addresses, {}, is_ipv6_text);
    text += "    addresses: " + quoted_yaml(addresses) + "\n";
    if (!network.dns.empty()) {
      text += "    nameservers: {addresses: " + quoted_yaml(network.dns) + "}\n";
    }
    text += routes.of_gateways(network);
  }
  return text;
}

}  // namespace clusterd::config

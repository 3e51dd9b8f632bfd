#include "resource-agents/drbd/guest_rules.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdint>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/ip_address.h"

namespace clusterd::drbd {
namespace {

constexpr const char* kTable = "bridge clusterd_mirror_guests";

// The rules for IP skip one VLAN tag. A second one with the id 0 would hide a packet from
// them, although its receiver ignores that tag.
constexpr const char* kChains = R"(table {table} {{
  set ends_ip {{ type ipv4_addr . inet_service; }}
  set ends_ip6 {{ type ipv6_addr . inet_service; }}
  chain connections {{
    meta protocol ip ip saddr . tcp sport @ends_ip drop
    meta protocol ip ip daddr . tcp dport @ends_ip drop
    meta protocol ip6 ip6 saddr . tcp sport @ends_ip6 drop
    meta protocol ip6 ip6 daddr . tcp dport @ends_ip6 drop
  }}
  chain claims {{
    @ll,96,16 {{ 0x8100, 0x88a8 }} @ll,128,16 {{ 0x8100, 0x88a8 }} @ll,144,16 & 0xfff == 0 drop
  }}
  chain from_guests {{
    type filter hook prerouting priority filter - 10
    iifname "{taps}*" jump connections
    iifname "{taps}*" jump claims
  }}
  chain to_guests {{
    type filter hook postrouting priority filter - 10
    oifname "{taps}*" jump connections
  }}
}}
)";

}  // namespace

std::string guest_rules(const std::set<std::pair<IpAddress, std::uint16_t>>& ends,
                        const std::set<IpAddress>& reserved) {
  std::string rules = fmt::format("table {0}\ndelete table {0}\n", kTable);
  if (ends.empty()) return rules;
  rules += fmt::format(kChains, fmt::arg("table", kTable), fmt::arg("taps", kFilteredTaps));
  for (const auto& [address, port] : ends) {
    rules += fmt::format("add element {} ends_{} {{ {} . {} }}\n", kTable,
                         address.is_ipv4() ? "ip" : "ip6", address.str(), port);
  }
  const auto drop = [&](const std::string& match) {
    rules += fmt::format("add rule {} claims meta protocol {} drop\n", kTable, match);
  };
  for (const IpAddress& address : reserved) {
    if (address.is_ipv4()) {
      drop("ip ip saddr " + address.str());
      drop("arp arp saddr ip " + address.str());
    } else {
      drop("ip6 ip6 saddr " + address.str());
      // nftables 1.0.6 has no name for the target of an advertisement.
      drop(fmt::format("ip6 icmpv6 type nd-neighbor-advert @th,64,128 0x{:02x}",
                       fmt::join(address.bytes, "")));
    }
  }
  return rules;
}

}  // namespace clusterd::drbd

#include "resource-agents/probes/address_filter.h"

#include <ifaddrs.h>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include "clusterd/base/text.h"
#include "resource-agents/probes/socket_address.h"

namespace clusterd::probes {
namespace {

using Reason = RejectedAddress::Reason;

// Listing the interfaces of a host with many guests is too slow to do for every probe.
constexpr Duration kLocalAddressesMaxAge{1000};
constexpr std::size_t kMaxAddressText = 45;  // bytes of the longest IPv6 address

template <class Networks>
bool is_in_any(const Networks& networks, const IpAddress& address) {
  return std::any_of(std::begin(networks), std::end(networks), [&](std::string_view text) {
    const auto network = IpNetwork::parse(text);
    return network && network->contains(address);
  });
}

// Source: the IANA registries of the IPv4 and IPv6 address spaces. IPv6 is listed by what is
// allowed, which also excludes the prefixes that embed an IPv4 address (::/96, 64:ff9b::/96).
bool is_special_purpose(const IpAddress& address) {
  constexpr const char* kSpecialIpv4[] = {"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16",
                                          "224.0.0.0/3"};
  constexpr const char* kUnicastIpv6[] = {"2000::/3", "fc00::/7", "fec0::/10"};
  return address.is_ipv4() ? is_in_any(kSpecialIpv4, address) : !is_in_any(kUnicastIpv6, address);
}

// Returns the addresses of this host's interfaces and the broadcast addresses of their networks.
Result<std::set<IpAddress>> read_local_addresses() {
  ifaddrs* list = nullptr;
  if (::getifaddrs(&list) != 0) {
    return Error{"cannot list this host's interfaces: " + std::generic_category().message(errno)};
  }
  std::set<IpAddress> found;
  for (const ifaddrs* entry = list; entry != nullptr; entry = entry->ifa_next) {
    const auto address = ip_address_of(entry->ifa_addr);
    if (!address) continue;
    found.insert(*address);
    // A /31 or /32 network has no broadcast address (RFC 3021).
    const auto mask = ip_address_of(entry->ifa_netmask);
    if (!address->is_ipv4() || !mask || (mask->bytes.back() & 0x02U) != 0) continue;
    IpAddress broadcast = *address;
    for (std::size_t i = 12; i < 16; ++i) {
      broadcast.bytes[i] = static_cast<std::uint8_t>(broadcast.bytes[i] | ~mask->bytes[i]);
    }
    found.insert(broadcast);
  }
  ::freeifaddrs(list);
  return found;
}

}  // namespace

std::string RejectedAddress::message() const {
  const auto rejected = [&](const char* why) {
    return "the guest agent reports the address " + address + ", which " + why +
           "; correct the guest's network or set health.address";
  };
  switch (reason) {
    case Reason::invalid:
      return rejected("is not a valid IP address");
    case Reason::special_purpose:
      return rejected("is a loopback, link-local, multicast or reserved address");
    case Reason::node:
      return rejected("belongs to a node");
    case Reason::fence_device:
      return rejected("belongs to a fence device");
    case Reason::outside_networks:
      return rejected("is outside health.networks");
    case Reason::other_machine:
      return rejected("belongs to a MAC address that the VM does not have");
    case Reason::other_network:
      return "the guest's address " + address +
             " is not on a network that the VM shares with its node, so it cannot be verified; set "
             "health.address or health.networks";
    case Reason::unverifiable:
      break;
  }
  return "the guest's address " + address + " cannot be verified: " + cause;
}

AddressChoice AddressFilter::choose(const std::vector<std::string>& reported,
                                    const std::vector<std::string>& networks) {
  CLUSTERD_ASSERT(!reported.empty());
  std::optional<AddressChoice> first;
  for (const std::string& text : reported) {
    AddressChoice choice = check(text, networks);
    if (std::holds_alternative<IpAddress>(choice)) return choice;
    if (!first) first = std::move(choice);
  }
  return *first;
}

AddressChoice AddressFilter::check(const std::string& text,
                                   const std::vector<std::string>& networks) {
  const auto reject = [&](Reason reason, const std::string& cause = {}) {
    return RejectedAddress{reason, sanitize_line(text, kMaxAddressText), cause};
  };
  const auto address = IpAddress::parse(text);
  if (!address) return reject(Reason::invalid);
  constexpr const char* kLoopback[] = {"127.0.0.0/8"};
  if (!allow_loopback_ || !is_in_any(kLoopback, *address)) {
    if (is_special_purpose(*address)) return reject(Reason::special_purpose);
    const auto& local = local_addresses();
    if (!local) return reject(Reason::unverifiable, local.error().message);
    if (local.value().contains(*address)) return reject(Reason::node);
  }
  const auto excluded = resolver_.addresses();
  if (excluded->nodes.contains(*address)) return reject(Reason::node);
  if (excluded->fence_devices.contains(*address)) return reject(Reason::fence_device);
  if (!networks.empty() && !is_in_any(networks, *address)) return reject(Reason::outside_networks);
  if (excluded->incomplete) return reject(Reason::unverifiable, excluded->incomplete->message);
  return *address;
}

const Result<std::set<IpAddress>>& AddressFilter::local_addresses() {
  if (!local_ || Clock::now() - local_read_ >= kLocalAddressesMaxAge) {
    local_ = read_local_addresses();
    local_read_ = Clock::now();
  }
  return *local_;
}

}  // namespace clusterd::probes

// The addresses and routes of a guest, and the network configuration that gives them to it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/config/hardware.h"

namespace clusterd::config {

// An item of DeclaredNetwork::address.
struct GuestAddress {
  IpAddress host;
  IpNetwork subnet;

  // Returns nullopt unless the text is an address with its prefix length.
  [[nodiscard]] static std::optional<GuestAddress> parse(const std::string& text);
};

// Returns whether `network` has an address of the IP version of `gateway`.
[[nodiscard]] bool has_address_for(const DeclaredNetwork& network, const std::string& gateway);

// Returns whether `gateway` is in the subnet of an address of `network`.
[[nodiscard]] bool is_in_subnet(const DeclaredNetwork& network, const std::string& gateway);

// The next two functions return why a guest could not use the addresses or the gateways.
[[nodiscard]] std::vector<Notice> check_guest_addresses(const DeclaredNetwork& network);
[[nodiscard]] std::vector<Notice> check_guest_gateways(const DeclaredNetwork& network);

// Returns "Networking config Version 2" of cloud-init's reference. A declared gateway is preferred
// to one from DHCP, and otherwise that of the first interface. Precondition: `hardware` has its
// `uuid`.
[[nodiscard]] std::string network_config_of(const VmHardware& hardware, bool is_clone);

}  // namespace clusterd::config

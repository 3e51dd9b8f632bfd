// AddressFilter: decides which of the addresses that a guest agent reports may be probed.
//
// The guest controls these addresses, and the host can reach networks that the guest cannot
// (docs/design/health.md#guest-addresses). The filter is used on the reactor's thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/ip_address.h"
#include "resource-agents/probes/host_resolver.h"
#include "resource-agents/probes/reactor.h"

namespace clusterd::probes {

struct RejectedAddress {
  enum class Reason : std::uint8_t {
    invalid,          // not an IP address in standard notation
    special_purpose,  // loopback, unspecified, link-local, multicast, broadcast or reserved
    node,             // of any node, including every interface of this host
    fence_device,
    outside_networks,  // of health.networks
    other_machine,     // see AddressOwner
    other_network,
    unverifiable,  // a query has failed, such as that for the addresses of the fence devices
  };

  Reason reason = Reason::invalid;
  std::string address;  // as reported, but sanitized and shortened
  std::string cause;    // only for `unverifiable`

  // Returns the reason that `clusterctl status` shows.
  [[nodiscard]] std::string message() const;
};

using AddressChoice = std::variant<IpAddress, RejectedAddress>;

class AddressFilter {
 public:
  // `resolver` must outlive the filter. For `allow_loopback` see GuestProberOptions.
  AddressFilter(const HostResolver& resolver, bool allow_loopback)
      : resolver_(resolver), allow_loopback_(allow_loopback) {}

  // Returns the first address in `reported` that may be probed, or else the rejection of the first
  // one. `networks` is HealthPolicy::networks. Precondition: `reported` is not empty.
  [[nodiscard]] AddressChoice choose(const std::vector<std::string>& reported,
                                     const std::vector<std::string>& networks);

 private:
  [[nodiscard]] AddressChoice check(const std::string& text,
                                    const std::vector<std::string>& networks);
  [[nodiscard]] const Result<std::set<IpAddress>>& local_addresses();

  const HostResolver& resolver_;
  const bool allow_loopback_;
  std::optional<Result<std::set<IpAddress>>> local_;
  Time local_read_;
};

}  // namespace clusterd::probes

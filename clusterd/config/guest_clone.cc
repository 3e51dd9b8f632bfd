#include "clusterd/config/guest_clone.h"

#include <utility>

#include "clusterd/config/cloud_init_data.h"
#include "clusterd/config/guest_network.h"
#include "clusterd/notices/ctl_vm.h"
#include "clusterd/notices/guest.h"

namespace clusterd::config {
namespace {

// A static address must not exist twice, so an interface without a new one uses DHCP.
std::optional<Notice> renew_addresses(VmHardware& hardware, const GuestCloning& cloning) {
  for (auto& [name, network] : hardware.networks) {
    network.mac.clear();
    network.address.clear();
  }
  for (const std::string& text : cloning.addresses) {
    const std::size_t equals = text.find('=');
    const auto network = equals == text.npos ? hardware.networks.begin()
                                             : hardware.networks.find(text.substr(0, equals));
    if (network == hardware.networks.end()) return notice::clone_no_network(cloning.source, text);
    network->second.address.push_back(text.substr(equals + 1));
  }
  return std::nullopt;
}

// Returns a gateway that served the subnet of the source, but not that of the clone.
std::optional<std::string> keep_usable_gateways(DeclaredNetwork& network,
                                                const DeclaredNetwork& source) {
  std::erase_if(network.gateway, [&](const auto& one) { return !has_address_for(network, one); });
  for (const std::string& gateway : network.gateway) {
    if (is_in_subnet(source, gateway) && !is_in_subnet(network, gateway)) return gateway;
  }
  return std::nullopt;
}

}  // namespace

std::optional<Notice> renew_guest(VmHardware& hardware, const GuestCloning& cloning) {
  const auto source_networks = hardware.networks;
  if (auto problem = renew_addresses(hardware, cloning)) return problem;
  bool awaits_first = true;
  for (auto& [name, network] : hardware.networks) {
    if (network.address.empty()) network.dns.clear();
    const bool is_first = !network.address.empty() && std::exchange(awaits_first, false);
    if (is_first && !cloning.name_servers.empty()) network.dns = cloning.name_servers;
    if (is_first && !cloning.gateways.empty()) {
      network.gateway = cloning.gateways;
    } else if (const auto foreign = keep_usable_gateways(network, source_networks.at(name))) {
      if (is_first) return notice::guest_clone_needs_gateway(cloning.source, *foreign);
      std::erase(network.gateway, *foreign);
    }
  }
  auto& seed = hardware.cloud_init;
  if (!seed) return std::nullopt;
  // On a disk that has booted, the commands of the user data would run a second time, and might
  // format it. Its DHCP client would use the machine id of the source.
  if (!cloning.never_started) seed->user_data.clear();
  if (!cloning.never_started || !cloning.addresses.empty() ||
      !is_shareable_network_config(seed->network_config)) {
    seed->network_config.clear();
  }
  return std::nullopt;
}

}  // namespace clusterd::config
